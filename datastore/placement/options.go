package placement

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Options is the placement policy for one blob.
type Options struct {
	// Copies is the number of replicas to write.
	Copies uint8
	// MinCopies is the fewest replicas that a put may succeed with while stores are
	// unavailable. 0 means two, or one if Copies is 1 or there is only one store, lost ones included.
	MinCopies uint8
	// Code, if set, stores the blob as shards, all of which must be written.
	// Copies and MinCopies are then ignored.
	Code cluster.Code
	// Disk restricts the blob to disks of one class.
	Disk cluster.DiskClass
	// Stripe, if Striped is set, is the stripe unit whose replica set is preferred.
	Stripe  Stripe
	Striped bool
	// Upkeep lets the blob use the space reserved for acknowledged data and
	// background jobs; see blob.Marks.
	Upkeep bool
	// Urgent marks new data for which a client waits. If every complete set has a slow store
	// (Status.Slow), such a put uses a reduced set of at least two members, or fails if it is coded.
	Urgent bool
	// Cycle, if not zero, is a stripe of a file without a stripe unit. Its stripes prefer a
	// repeating sequence of replica sets that have a member on this node.
	Cycle Stripe
	// Near, if not 0, is the set that has the stripe Cycle already. It is preferred.
	Near cluster.ReplicaSetID
}

// Replicas returns the options that store a blob as replicas under a policy.
func Replicas(r cluster.Replication) Options {
	return Options{Copies: r.Copies, MinCopies: r.MinCopies, Disk: r.Disk}
}

// eligible returns the sets that have enough members.
func (o Options) eligible(sets []SetInfo, m Monitor) []SetInfo {
	if !o.Code.IsZero() {
		return sets
	}
	least := int(o.MinCopies)
	if least == 0 {
		least = 2
	}
	small := func(s SetInfo) bool { return len(s.Members) < least }
	if !slices.ContainsFunc(sets, small) {
		return sets
	}
	if o.MinCopies == 0 {
		// A cluster that has just got its second store has no larger sets yet.
		allSmall := !slices.ContainsFunc(sets, func(s SetInfo) bool { return !small(s) })
		awaitsStore := o.Copies > 1 && m.Misses(o.Disk) && mutation.KeepsMinimum.Holds()
		if !awaitsStore && (allSmall || m.Usable(o.Disk) < least) {
			return sets
		}
	}
	return slices.DeleteFunc(slices.Clone(sets), small)
}

// setsFor returns the writable sets of the kind that o asks for.
func (p *Placement) setsFor(g cluster.GroupID, o Options) []SetInfo {
	return onDisk(p.setsOnAnyDisk(g, o), o.Disk)
}

func (p *Placement) setsOnAnyDisk(g cluster.GroupID, o Options) []SetInfo {
	if o.Code.IsZero() {
		return p.cfg.Map.Sets(g, o.Copies)
	}
	return p.cfg.Map.CodedSets(g, o.Code)
}

// Width returns the number of stores that a put would write to if the stores
// that down selects were unavailable too, or 0 if the put could not succeed. It
// applies the rules of Place to the Map, and ignores recent errors and delays.
func (p *Placement) Width(g cluster.GroupID, o Options, down func(cluster.StoreID) bool) int {
	set, _ := p.without(down).choose(o.eligible(p.setsFor(g, o), p.cfg.Monitor), nil, o.Upkeep)
	return len(set.Members)
}

// AwaitsStores reports, for a put whose Width is 0, whether it would get EAGAIN and not ENOSPC.
func (p *Placement) AwaitsStores(g cluster.GroupID, o Options, down func(cluster.StoreID) bool) bool {
	sets := p.setsFor(g, o)
	eligible := o.eligible(sets, p.cfg.Monitor)
	return len(eligible) == 0 && len(sets) > 0 || p.without(down).noSetReason(eligible, o.Disk, o.Upkeep) == cluster.EAGAIN
}

// without returns a Placement that has observed nothing, and for which more stores are down.
func (p *Placement) without(down func(cluster.StoreID) bool) *Placement {
	cfg := p.cfg
	m := outage{cfg.Map, cfg.Monitor, down}
	cfg.Map, cfg.Monitor, cfg.Client = m, m, remoteClient{cfg.Client}
	return New(cfg)
}

// An outage is a Map and a Monitor in which more stores are down, and no heartbeat is merely late.
type outage struct {
	Map
	Monitor
	down func(cluster.StoreID) bool
}

func (m outage) Addr(id cluster.StoreID) (string, bool) {
	addr, up := m.Map.Addr(id)
	return addr, up && !m.down(id)
}

func (m outage) Status(id cluster.StoreID) Status {
	_, up := m.Addr(id)
	status := m.Monitor.Status(id)
	status.Down = !up
	return status
}

// remoteClient is a Client without local stores, which would always count as up.
type remoteClient struct{ Client }

func (remoteClient) Local(cluster.StoreID) bool { return false }
