package member

import (
	"hash/maphash"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// The size of a heartbeat's reply does not depend on the number
// of nodes. It has the counters (applied indexes and disk usage) of a window of nodes,
// which advances with every heartbeat. Which nodes and stores are up or full, and which nodes have
// started or left a group, is sent whenever the requester's digest of that is out of date. If the
// leader remembers that digest, it leaves out the stores and counters that had no such change.

// viewWindow is the number of nodes whose counters one reply carries.
const viewWindow = 8

// A viewRequest asks for a partial table.
type viewRequest struct {
	Digest uint64 `json:"digest"` // of the requester's table
	Turn   uint32 `json:"turn"`   // selects the window
}

var processSeed = maphash.MakeSeed()

// digest hashes what must reach every node with its next heartbeat.
func (t *table) digest() (sum uint64) {
	type node struct {
		id        cluster.NodeID
		up, front bool
		rdma      RDMAState
		groups    int
	}
	type store struct {
		id                 cluster.StoreID
		up, full, bypassed bool
		condition          StoreCondition
	}
	for id, up := range t.Up {
		sum += maphash.Comparable(processSeed, node{id, up, t.FrontEnds[id], t.RDMA[id], len(t.Applied[id])})
	}
	for id, s := range t.Stores {
		sum += maphash.Comparable(processSeed, store{id, s.Up, s.Full, s.Bypassed, s.StoreCondition})
	}
	return sum
}

// rememberedDigests is the number of recent states from which the leader can send the changes.
const rememberedDigests = 8

// An earlierTable is part of the leader's first table with some digest.
type earlierTable struct {
	digest  uint64
	stores  map[cluster.StoreID]storeUp
	applied map[cluster.NodeID]map[cluster.GroupID]uint64
}

// follow prepares the leader's new table for partial. previous may be nil.
func (t *table) follow(previous *table) {
	t.Digest, t.nodes = t.digest(), slices.Sorted(maps.Keys(t.Up))
	if previous != nil {
		t.earlier = previous.earlier
	}
	if previous == nil || previous.Digest != t.Digest {
		kept := t.earlier[max(len(t.earlier)+1-rememberedDigests, 0):]
		t.earlier = append(slices.Clone(kept), earlierTable{t.Digest, t.Stores, t.Applied})
	}
}

// partial returns the part of the leader's table that answers q. A nil q asks for all.
func (t *table) partial(q *viewRequest) *table {
	if t == nil || q == nil || len(t.nodes) <= viewWindow {
		return t
	}
	windows := (len(t.nodes) + viewWindow - 1) / viewWindow
	nodes := t.nodes[int(q.Turn%uint32(windows))*viewWindow:]
	nodes = nodes[:min(len(nodes), viewWindow)]
	p := *t
	p.Window = nodes
	known := slices.IndexFunc(t.earlier, func(e earlierTable) bool { return e.digest == q.Digest })
	switch {
	case q.Digest == t.Digest:
		p.Up, p.FrontEnds, p.RDMA, p.Stores = nil, nil, nil, map[cluster.StoreID]storeUp{}
	case known >= 0:
		p.ChangedStores, p.Stores = true, t.storesChangedSince(t.earlier[known].stores)
		p.Window = slices.Concat(nodes, t.groupsChangedSince(t.earlier[known].applied))
	default:
		return t
	}
	p.Applied = replaceRows(nil, t.Applied, p.Window, maps.Equal)
	p.CatchingUp = replaceRows(nil, t.CatchingUp, p.Window, maps.Equal)
	for _, node := range nodes {
		for _, id := range t.storesOf[node] {
			p.Stores[id] = t.Stores[id]
		}
	}
	return &p
}

// groupsChangedSince returns the nodes that report another number of groups than in old.
func (t *table) groupsChangedSince(old map[cluster.NodeID]map[cluster.GroupID]uint64) (changed []cluster.NodeID) {
	for _, id := range t.nodes {
		if len(t.Applied[id]) != len(old[id]) {
			changed = append(changed, id)
		}
	}
	return changed
}

// storesChangedSince returns the stores that differ from old in more than their usage.
func (t *table) storesChangedSince(old map[cluster.StoreID]storeUp) map[cluster.StoreID]storeUp {
	changed := map[cluster.StoreID]storeUp{}
	for id, s := range t.Stores {
		before, known := old[id]
		before.Used, before.Free = s.Used, s.Free
		if !known || before != s {
			changed[id] = s
		}
	}
	return changed
}

// merged returns t updated with the reply p. own holds this node's applied indexes from before the reports in p.
func (t *table) merged(p table, own map[cluster.GroupID]uint64) *table {
	updated := p.Window
	if p.Window == nil {
		updated = slices.Collect(maps.Keys(p.Applied))
	} else {
		p.Applied = replaceRows(t.Applied, p.Applied, p.Window, maps.Equal)
		p.CatchingUp = replaceRows(t.CatchingUp, p.CatchingUp, p.Window, maps.Equal)
	}
	if p.Up == nil || p.ChangedStores {
		p.Stores = replaceRows(t.Stores, p.Stores, slices.Collect(maps.Keys(p.Stores)), func(a, b storeUp) bool { return a == b })
	}
	if p.Up == nil {
		p.Up, p.FrontEnds, p.RDMA = t.Up, t.FrontEnds, t.RDMA
	}
	if len(p.Up) > viewWindow {
		now := map[cluster.NodeID]map[cluster.GroupID]uint64{}
		for _, node := range updated {
			now[node] = own
		}
		p.ownThen = replaceRows(t.ownThen, now, updated, maps.Equal)
	}
	return &p
}

// replaceRows returns a map like base in which the given keys are as in from. It copies base only
// if one of them differs.
func replaceRows[K comparable, V any](base, from map[K]V, keys []K, equal func(V, V) bool) map[K]V {
	differs := func(k K) bool {
		old, had := base[k]
		v, has := from[k]
		return had != has || !equal(old, v)
	}
	if base != nil && !slices.ContainsFunc(keys, differs) {
		return base
	}
	out := maps.Clone(base)
	if out == nil {
		out = map[K]V{}
	}
	for _, k := range keys {
		if v, ok := from[k]; ok {
			out[k] = v
		} else {
			delete(out, k)
		}
	}
	return out
}

// reported reports whether the leader has had a heartbeat from a node. A new leader counts a node as up before that.
func (t *table) reported(node cluster.NodeID) bool {
	_, ok := t.Applied[node]
	return ok
}

// lag returns how many entries of a group a node lacked that this one had before the node's report. If that
// is not known, it compares with applied, the present index. runs is false if the node did not report the group.
func (t *table) lag(node cluster.NodeID, id cluster.GroupID, applied uint64) (entries uint64, runs bool) {
	has, runs := t.Applied[node][id]
	if then, ok := t.ownThen[node][id]; ok {
		applied = then
	} else if before, ok := t.ownBefore[id]; ok {
		applied = before
	}
	return applied - min(applied, has), runs
}

// current reports whether a node is up and has nearly all of a group's log.
func (t *table) current(node cluster.NodeID, id cluster.GroupID, applied uint64) bool {
	lag, runs := t.lag(node, id, applied)
	return t.Up[node] && runs && lag <= caughtUp
}
