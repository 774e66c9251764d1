package placement

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// onDisk returns the sets of a disk class. AnyDisk is matched exactly too: writers without a
// class do not use the sets of a class, and writers with one do not use the general sets.
func onDisk(sets []SetInfo, disk cluster.DiskClass) []SetInfo {
	if mutation.PutOnClass.Broken() {
		return sets
	}
	n := 0
	for i := range sets {
		if sets[i].Disk == disk {
			n++
		}
	}
	if n == len(sets) {
		return sets
	}
	of := make([]SetInfo, 0, n)
	for i := range sets {
		if sets[i].Disk == disk {
			of = append(of, sets[i])
		}
	}
	return of
}
