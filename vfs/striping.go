package vfs

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
)

const (
	// maxStripingNodes is the most stripe indices that Linux accepts in a pNFS device.
	maxStripingNodes = 4096
	// stripingUnit is the largest READ or WRITE of Linux, in bytes. It is shorter than a
	// stripe, so that a client uses all replicas of the stripes that it has in flight.
	stripingUnit = 1 << 20
	// minStripingUnit bounds how far the unit shrinks to match the shards of a blob.
	minStripingUnit = 128 << 10
	// readerVariants is a multiple of every number of replicas.
	readerVariants = 6
)

// Striper is the part of FS that knows which nodes store each part of a file.
type Striper interface {
	// Striping returns the nodes that can serve a regular file from their own disks or caches,
	// including the parts that are not written yet. It is a hint: every node can serve every range.
	Striping(r *Request, f File, q StripingQuery) (Striping, error)
}

// A StripingQuery describes the client that a Striping is for.
type StripingQuery struct {
	Write   bool             // the client may write
	Reader  uint64           // identifies the client; readers are spread over the replicas
	Servers []cluster.NodeID // the nodes that the client can use
}

// A Striping assigns the byte at offset off to Nodes[(First + off/Unit) % len(Nodes)].
type Striping struct {
	Unit  uint32           // in bytes
	Nodes []cluster.NodeID // at most 4096, with repetitions; empty if there is no hint
	First uint32
}

// A Locator knows where stripes are placed, and what the stores are. *datapath.Path implements it.
type Locator interface {
	// Pattern is placement.Placement.Pattern.
	Pattern(g cluster.GroupID, o placement.Options) placement.Pattern
	// NodeOf returns the node of a store, or "" if it is unknown.
	NodeOf(cluster.StoreID) cluster.NodeID
	// OnHardDisks reports whether all of some stores are hard disks.
	OnHardDisks(stores []cluster.StoreID) bool
}

// Striping implements Striper. Placement is periodic, so the extents of one period describe the
// whole file, wherever it was written and whichever members repair has replaced since.
func (s *System) Striping(r *Request, f File, q StripingQuery) (Striping, error) {
	m, a, err := s.regularMount(r, f)
	if err != nil || len(q.Servers) == 0 {
		return Striping{}, err
	}
	stripe, sample := a.Class.Unit.OrDefault(), m.replica.segmentAt(f, a.Size/2)
	if !q.Write && m.loader.expensive(&sample) && !m.loader.stripedByShard(&sample) && len(s.cfg.Homes.Nodes()) > 1 {
		return m.homeStriping(f, a.Size, &sample, q.Servers)
	}
	if sample.object != nil && !q.Write {
		return Striping{}, nil // no node is nearer
	}
	o := writeOptions(a.Class, a.Ino, 0, stripe.Blob())
	if q.Write || sample.blobLen >= minCodedAtOnce {
		o.Code = a.Class.Code // large blobs are encoded when they are written
	}
	pattern := s.cfg.Locator.Pattern(m.ID, o)
	if len(pattern.Members) == 0 {
		return Striping{}, nil
	}
	period, unit := uint64(len(pattern.Members))*stripe.Bytes(), uint64(stripingUnit)
	if q.Write {
		unit = uint64(stripe.Blob()) // only the WRITEs that one node gets can be joined
	}
	for !q.Write && !sample.code.IsZero() && unit > max(minStripingUnit, uint64(sample.code.ShardLen(sample.blobLen))) {
		unit /= 2
	}
	for period/unit > maxStripingNodes && unit < stripe.Bytes() {
		unit *= 2
	}
	count, perStripe := min(period/unit, maxStripingNodes), stripe.Bytes()/unit
	first := uint64(pattern.First) * perStripe

	// The middle of a file is the most regular: hedged puts are likeliest at its start.
	start := (a.Size - min(a.Size, period)) / 2 / unit
	stores := make([][]cluster.StoreID, count)
	for u := start; u < start+count; u++ {
		holders := pattern.Members[(first+u)/perStripe%uint64(len(pattern.Members))]
		if u*unit < a.Size {
			if seg := m.replica.segmentAt(f, min(u*unit+unit/2, a.Size-1)); seg.blob != 0 {
				holders = seg.holders()
			}
		}
		stores[(first+u)%count] = holders
	}
	return Striping{Unit: uint32(unit), Nodes: q.assign(stores, s.cfg.Locator), First: uint32(first % count)}, nil
}

// segmentAt locates one byte of a file. The result is zero unless the byte is in a blob.
func (rep *replica) segmentAt(f File, off uint64) segment {
	view, err := rep.viewOf(f)
	if err != nil {
		return segment{}
	}
	seg := [1]segment{extentAt(view, f.Ino, off)}
	if !locate(rep.View, seg[:]) {
		return segment{}
	}
	return seg[0]
}

// extentAt returns the blob of one byte of a file, without its location.
func extentAt(view volume.View, ino Ino, off uint64) (s segment) {
	view.Extents(ino, off, off+1, func(e *volume.Extent) bool {
		s = segment{blob: e.Blob, blobOff: e.BlobOff}
		return false
	})
	return s
}

// holders returns the stores that have the first byte of a located segment.
func (s *segment) holders() []cluster.StoreID {
	if s.code.IsZero() {
		return s.members
	}
	shard := s.blobOff / s.code.ShardLen(s.blobLen)
	return s.members[shard : shard+1]
}

// assign picks a server for each unit: the least used one that has one of the unit's stores,
// or the least used of all if none has. Readers break ties differently.
func (q StripingQuery) assign(stores [][]cluster.StoreID, l Locator) []cluster.NodeID {
	servers := slices.Sorted(slices.Values(q.Servers))
	nodes, uses := make([]cluster.NodeID, len(stores)), map[cluster.NodeID]int{}
	for i, ids := range stores {
		var candidates []cluster.NodeID
		for _, id := range ids {
			if j, ok := slices.BinarySearch(servers, l.NodeOf(id)); ok {
				candidates = append(candidates, servers[j])
			}
		}
		if len(candidates) == 0 {
			candidates = servers
		}
		turn := int(q.Reader%readerVariants) % len(candidates)
		nodes[i] = slices.MinFunc(slices.Concat(candidates[turn:], candidates[:turn]), func(a, b cluster.NodeID) int {
			return cmp.Compare(uses[a], uses[b])
		})
		uses[nodes[i]]++
	}
	return nodes
}
