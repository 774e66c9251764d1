package repair

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// suits reports whether a store may be a member of sets for a class of disks.
func suits(disk cluster.DiskClass, s *Store) bool {
	return mutation.MembersOnClass.Broken() || disk.Suits(s.Disk)
}

// DisksFit returns nil if a disk class can spread the copies over as many stores and nodes as
// all disks could, so that choosing the class does not make data less safe. Lost and draining
// stores do not count; stores that are briefly down do. Otherwise it returns an EINVAL that
// explains what is missing.
func DisksFit(stores []Store, disk cluster.DiskClass, copies uint8) error {
	if disk == cluster.AnyDisk {
		return nil
	}
	type count struct {
		stores int
		nodes  map[cluster.NodeID]bool
	}
	all, of := count{nodes: map[cluster.NodeID]bool{}}, count{nodes: map[cluster.NodeID]bool{}}
	for i := range stores {
		s := &stores[i]
		if !s.takes() {
			continue
		}
		all.stores++
		all.nodes[s.Node] = true
		if suits(disk, s) {
			of.stores++
			of.nodes[s.Node] = true
		}
	}
	n := max(1, int(copies))
	switch {
	case of.stores == 0:
		return fmt.Errorf("there is no disk of class %v, of the %d that are neither lost nor drained: `hawser status` shows their classes, node.disks in the configuration sets them: %w",
			disk, all.stores, cluster.EINVAL)
	case of.stores < min(n, all.stores), len(of.nodes) < min(n, len(all.nodes)):
		return fmt.Errorf("%d copies of class %v would be on the %d disks of that class that are neither lost nor drained, on %d nodes, and are less safe there than on all %d disks on %d nodes: "+
			"add disks of that class on other nodes, or ask for fewer copies: %w", n, disk, of.stores, len(of.nodes), all.stores, len(all.nodes), cluster.EINVAL)
	}
	return nil
}

// OfClass returns the stores that are eligible for sets of a disk class.
func OfClass(stores []Store, disk cluster.DiskClass) (of []Store) {
	for i := range stores {
		if suits(disk, &stores[i]) {
			of = append(of, stores[i])
		}
	}
	return of
}

// MinCopiesFit returns EINVAL if there are too few stores for a policy's MinCopies.
// Lost and draining stores do not count; stores that are briefly down do.
func MinCopiesFit(stores []Store, r cluster.Replication) error {
	if n := len(newPlanner(&Input{Stores: stores}).pool(r.Disk)); n < int(r.MinCopies) {
		return fmt.Errorf("min_copies=%d is more than the number of usable disks (%d with disk=%v): add a node or a disk, or lower min_copies: %w",
			r.MinCopies, n, r.Disk, cluster.EINVAL)
	}
	return nil
}
