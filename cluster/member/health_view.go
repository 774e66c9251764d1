package member

import (
	"hash/maphash"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// From feature level 4 on, the size of a heartbeat's reply does not depend on the number
// of nodes. It has the counters (applied indexes and disk usage) of a window of nodes,
// which advances with every heartbeat. Which nodes and stores are up or full is sent
// whenever the requester's digest of that is out of date.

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
	}
	type store struct {
		id                 cluster.StoreID
		up, full, bypassed bool
		condition          StoreCondition
	}
	for id, up := range t.Up {
		sum += maphash.Comparable(processSeed, node{id, up, t.FrontEnds[id], t.RDMA[id]})
	}
	for id, s := range t.Stores {
		sum += maphash.Comparable(processSeed, store{id, s.Up, s.Full, s.Bypassed, s.StoreCondition})
	}
	return sum
}

// partial returns the part of the leader's table that answers q. A nil q asks for all.
func (t *table) partial(q *viewRequest) *table {
	if t == nil || q == nil || len(t.Up) <= viewWindow {
		return t
	}
	nodes := slices.Sorted(maps.Keys(t.Up))
	windows := (len(nodes) + viewWindow - 1) / viewWindow
	nodes = nodes[int(q.Turn%uint32(windows))*viewWindow:]
	p := *t
	p.Window = nodes[:min(len(nodes), viewWindow)]
	p.Applied = replaceRows(nil, t.Applied, p.Window)
	p.CatchingUp = replaceRows(nil, t.CatchingUp, p.Window)
	if q.Digest == t.Digest {
		p.Up, p.FrontEnds, p.RDMA, p.Stores = nil, nil, nil, map[cluster.StoreID]storeUp{}
		for _, node := range p.Window {
			for _, id := range t.storesOf[node] {
				p.Stores[id] = t.Stores[id]
			}
		}
	}
	return &p
}

// merged returns t updated with the reply p. own holds this node's applied indexes.
func (t *table) merged(p table, own map[cluster.GroupID]uint64) *table {
	updated := p.Window
	if p.Window == nil {
		updated = slices.Collect(maps.Keys(p.Applied))
	} else {
		p.Applied = replaceRows(t.Applied, p.Applied, p.Window)
		p.CatchingUp = replaceRows(t.CatchingUp, p.CatchingUp, p.Window)
	}
	if p.Up == nil {
		p.Up, p.FrontEnds, p.RDMA = t.Up, t.FrontEnds, t.RDMA
		p.Stores = replaceRows(t.Stores, p.Stores, slices.Collect(maps.Keys(p.Stores)))
	}
	if len(p.Up) > viewWindow {
		p.ownThen = maps.Collect(maps.All(t.ownThen))
		for _, node := range updated {
			p.ownThen[node] = own
		}
	}
	return &p
}

// replaceRows returns a copy of base in which the given keys are as in from.
func replaceRows[K comparable, V any](base, from map[K]V, keys []K) map[K]V {
	out := make(map[K]V, len(base))
	maps.Copy(out, base)
	for _, k := range keys {
		if v, ok := from[k]; ok {
			out[k] = v
		} else {
			delete(out, k)
		}
	}
	return out
}

// lag returns by how many entries of a group a node was behind this one, which is now at
// applied, when its report arrived. runs is false if it did not report the group.
func (t *table) lag(node cluster.NodeID, id cluster.GroupID, applied uint64) (entries uint64, runs bool) {
	has, runs := t.Applied[node][id]
	if then, ok := t.ownThen[node][id]; ok {
		applied = then
	}
	return applied - min(applied, has), runs
}

// current reports whether a node is up and has nearly all of a group's log.
func (t *table) current(node cluster.NodeID, id cluster.GroupID, applied uint64) bool {
	lag, runs := t.lag(node, id, applied)
	return t.Up[node] && runs && lag <= caughtUp
}
