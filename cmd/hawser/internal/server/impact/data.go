package impact

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
)

// A Set stands for the replica sets of a volume that have the same members and the same form.
type Set struct {
	Volume  string
	Pool    string               // of the volume
	ID      cluster.ReplicaSetID // of one of the sets
	Count   int
	Members []cluster.StoreID
	Form
}

// A Form is the part of a class that selects replica sets.
type Form struct {
	Copies uint8
	Code   cluster.Code
	Disk   cluster.DiskClass
}

// usedBy reports whether a class stores data in this form. Data is replicated until it is encoded.
func (f Form) usedBy(c cluster.Class) bool {
	if f.Code.IsZero() {
		return f.Disk == c.Disk && f.Copies == max(1, c.Copies)
	}
	return f.Disk == c.Disk && f.Code == c.Code
}

func (f Form) describe() string {
	name := fmt.Sprintf("copies=%d", f.Copies)
	if !f.Code.IsZero() {
		name = fmt.Sprintf("ec=%v", f.Code)
	}
	if f.Disk != cluster.AnyDisk {
		name += fmt.Sprintf(" disk=%v", f.Disk)
	}
	return name
}

func setOf(name, pool string, g volume.SetGroup) Set {
	form := Form{Copies: g.Copies, Code: g.Code, Disk: g.Disk}
	return Set{Volume: name, Pool: pool, ID: g.ID, Count: len(g.IDs), Members: g.Members, Form: form}
}

// Stranded stands for the stranded blobs of a volume that have the same record.
type Stranded struct {
	Volume string
	volume.Stranding
}

// AddData adds the replica sets of a volume that hold blobs, and its stranded blobs.
func (c *Cluster) AddData(v *member.Volume) {
	name, pool := v.Name(), v.Record().Pool
	for _, t := range v.View().StrandedTallies() {
		c.Stranded = append(c.Stranded, Stranded{Volume: name, Stranding: t.Stranding})
	}
	for _, g := range v.View().SetGroups() {
		if g.Used {
			c.Sets = append(c.Sets, setOf(name, pool, g))
		}
	}
}

// remainsOn describes the stranded data that a removal of some stores could make worse. A store
// that is down may have a good copy, and a running store may have the intact part of a lost blob.
func (c *Cluster) remainsOn(on replication.Selector) []string {
	return c.describeStranded(func(d Stranded, v member.StoreView) bool {
		return on(v) && !v.Removed && (!d.Lost || replication.Running(v))
	})
}

// rescuesFrom describes the stranded data that is readable again, and may still need one of some stores.
func (c *Cluster) rescuesFrom(gone replication.Selector) []string {
	awaited := func(id cluster.StoreID) bool { return !c.Stores[id].Up && !c.Stores[id].GivenUp }
	return c.describeStranded(func(d Stranded, v member.StoreView) bool {
		serves := v.Up || v.Readable
		return serves && gone(v) && !d.Lost && !slices.ContainsFunc(d.Members, awaited)
	})
}

func (c *Cluster) describeStranded(needs func(Stranded, member.StoreView) bool) (reasons []string) {
	for _, d := range c.Stranded {
		if slices.ContainsFunc(d.Members, func(id cluster.StoreID) bool { return needs(d, c.Stores[id]) }) {
			reasons = append(reasons, fmt.Sprintf("volume %s: what is left of the files that `hawser check --lost` lists may be only there", d.Volume))
		}
	}
	return slices.Compact(reasons)
}

// IsGivenUp reports whether a set stays unreadable whichever nodes run.
func (c *Cluster) IsGivenUp(s Set) bool {
	left := 0
	for _, id := range s.Members {
		if v := c.Stores[id]; !v.GivenUp || v.Readable {
			left++
		}
	}
	return left < s.Code.Takes()
}

// setsOn returns the sets that have a member on some stores.
func (c *Cluster) setsOn(on replication.Selector) (sets []Set) {
	selected := map[cluster.StoreID]bool{}
	for id, v := range c.Stores {
		selected[id] = on(v)
	}
	for _, s := range c.Sets {
		if slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return selected[id] }) {
			sets = append(sets, s)
		}
	}
	return sets
}

// unreadable returns the sets that depend on some stores and could not be read without them.
// It also returns their members that stay up, but may lack copies.
func (c *Cluster) unreadable(gone replication.Selector) (sets []Set, unsure []member.StoreView) {
	for _, s := range c.setsOn(gone) {
		left, before := 0, len(unsure)
		for _, id := range s.Members {
			switch v := c.Stores[id]; {
			case !v.Up || gone(v):
			case !v.Incomplete && !v.Unverified:
				left++
			case !slices.Contains(unsure, v):
				unsure = append(unsure, v)
			}
		}
		if left < s.Code.Takes() {
			sets = append(sets, s)
		} else {
			unsure = unsure[:before]
		}
	}
	return sets, unsure
}

func describeUnsure(v member.StoreView) string {
	if v.Incomplete {
		return fmt.Sprintf("disk %d on node %s lacks copies until they are restored", v.ID, v.Node)
	}
	return fmt.Sprintf("disk %d on node %s has been away, and is still being searched for missing copies", v.ID, v.Node)
}

// A setTally counts some replica sets of a volume.
type setTally struct {
	volume  string
	sets    int
	example cluster.ReplicaSetID
}

// tally counts sets by volume. The sets of one volume must be adjacent.
func tally(sets []Set) (list []setTally) {
	for _, s := range sets {
		if len(list) == 0 || list[len(list)-1].volume != s.Volume {
			list = append(list, setTally{volume: s.Volume, example: s.ID})
		}
		list[len(list)-1].sets += s.Count
	}
	return list
}

// copiesOn describes the data that has a copy on some stores.
func (c *Cluster) copiesOn(on replication.Selector) (reasons []string) {
	for _, t := range tally(c.setsOn(on)) {
		reasons = append(reasons, fmt.Sprintf("volume %s: %d replica sets have a copy there and would be degraded until repair finishes", t.volume, t.sets))
	}
	return reasons
}

// DiskRemoval lists what the removal of a store would do to existing data. The copies on a dead
// store do not count, because its removal starts their repair sooner.
func (c *Cluster) DiskRemoval(id cluster.StoreID) []string {
	return c.removal(Disk(id), replication.Store(id), replication.Running(c.Stores[id]))
}

// NodeRemoval is DiskRemoval for a node, and also lists the quorums and addresses that need the node.
func (c *Cluster) NodeRemoval(id cluster.NodeID) []string {
	return c.removal(Node(id), replication.OnNode(id), c.node(id).State == "up")
}

func (c *Cluster) removal(d Domain, on replication.Selector, running bool) []string {
	o := c.Without(d)
	o.rescues = nil // remainsOn is stricter
	reasons := append(o.Reasons(), c.remainsOn(on)...)
	if running {
		reasons = append(reasons, c.copiesOn(on)...)
	}
	return reasons
}

// A Policy is a kind of write that a volume may get.
type Policy struct {
	Volume string
	cluster.Replication
	// onSets judges the writes by the volume's present replica sets. It is nil in a Layout.
	onSets func(cluster.Replication, replication.Selector) replication.Effect
}

// StoppedWrites is a policy whose writes would wait or fail.
type StoppedWrites struct {
	Policy
	Effect replication.Effect
}

// AddPolicies adds every policy that a file of some volumes can have.
func (c *Cluster) AddPolicies(volumes []replication.Volume) {
	for _, v := range volumes {
		for _, r := range v.Policies() {
			c.Policies = append(c.Policies, Policy{Volume: v.Name(), Replication: r, onSets: v.WritesWithout})
		}
	}
}

// stoppedWrites returns the writes that would stop without the stores of a domain.
//
// Repair keeps replica sets ready for the loss of a disk or a node, so the present sets decide in those
// cases. A rack or pool can take a member of every set. Repair then makes stand-in sets on any disks that are up.
func (c *Cluster) stoppedWrites(d Domain, gone replication.Selector) (stopped []StoppedWrites) {
	getsStandIns := d.kind == rackKind || d.kind == poolKind
	disks := c.countDisks(gone)
	for _, p := range c.Policies {
		effect := disks[p.Disk].effectOn(p.Replication)
		if p.onSets != nil {
			present := p.onSets(p.Replication, gone)
			if present != replication.TooFewStores || !getsStandIns {
				effect = present
			}
		}
		if effect != replication.Continues {
			stopped = append(stopped, StoppedWrites{Policy: p, Effect: effect})
		}
	}
	return stopped
}

// A diskCount counts the disks of a class on which repair may make replica sets.
type diskCount struct {
	expected int // whether or not they are up
	left     int // they are up, and outside the domain
	withRoom int // they are left, and not full
}

func (c *Cluster) countDisks(gone replication.Selector) map[cluster.DiskClass]diskCount {
	counts := map[cluster.DiskClass]diskCount{}
	for class := range cluster.DiskClass(cluster.DiskClasses) {
		var n diskCount
		for _, s := range c.Stores {
			if !class.Suits(s.Disk) || s.Draining || s.Removed {
				continue
			}
			n.expected++
			if !s.Up || s.Lost || gone(s) {
				continue
			}
			n.left++
			if !s.Full {
				n.withRoom++
			}
		}
		counts[class] = n
	}
	return counts
}

func (n diskCount) effectOn(r cluster.Replication) replication.Effect {
	byDefault := max(1, min(2, int(r.Copies), n.expected))
	switch need := cmp.Or(int(r.MinCopies), byDefault); {
	case n.left < need:
		return replication.TooFewStores
	case n.withRoom < need:
		return replication.OnlyFull
	}
	return replication.Continues
}

// ConfirmWrites keeps, of each volume's stopped writes, one policy that a file or directory really has.
// It scans the inodes of a volume with stopped writes until it finds such a file, beginning with the root.
func (o *Outage) ConfirmWrites(ctx context.Context, volumes []replication.Volume) error {
	var confirmed []StoppedWrites
	for _, v := range volumes {
		var own []StoppedWrites
		var policies []cluster.Replication
		name := v.Name()
		for _, w := range o.Writes {
			if w.Volume == name {
				own = append(own, w)
				policies = append(policies, w.Replication)
			}
		}
		i, err := v.FirstInUse(ctx, policies)
		if err != nil {
			return err
		}
		if i >= 0 {
			confirmed = append(confirmed, own[i])
		}
	}
	o.Writes = confirmed
	return nil
}
