package sim

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

const theGroup cluster.GroupID = 1

// keyOf is the key of whole copies of a blob.
func keyOf(b cluster.BlobID) cluster.BlobKey { return cluster.BlobKey{Group: theGroup, Blob: b} }

// keyAt returns the key under which member i of a set stores a blob. code is zero for a
// replicated set.
func keyAt(code cluster.Code, b cluster.BlobID, i int) cluster.BlobKey {
	k := keyOf(b)
	if !code.IsZero() {
		k.Shard = uint8(i + 1)
	}
	return k
}

// compareKeys orders keys of a group.
func compareKeys(a, b cluster.BlobKey) int {
	return cmp.Or(cmp.Compare(a.Blob, b.Blob), cmp.Compare(a.Shard, b.Shard))
}

// A store models datastore/segment on one disk.
type store struct {
	w    *World
	n    *node
	id   cluster.StoreID
	lost bool // permanently
	// draining is true while the store is being drained.
	draining bool
	disk     disk
	syncs    bool
	acks     []func() // replies to send after the next sync

	capacity uint64 // bytes; 0 is unlimited
	foreign  uint64 // bytes that stand for the data of other volumes
}

// A disk keeps copies. What is put or deleted is durable after sync.
type disk interface {
	put(k cluster.BlobKey, meta segment.Meta, data []byte) error
	get(k cluster.BlobKey) ([]byte, error) // returns ENOBLOB if the copy is missing
	drop(keys []cluster.BlobKey) error
	list(after cluster.BlobKey, n int) []cluster.BlobKey
	durable(k cluster.BlobKey) bool
	meta(k cluster.BlobKey) segment.Meta
	sync()
	crash()
}

// broken reports whether a rule is disabled for a copy. With Code, rules are disabled only for
// shards.
func (s *store) broken(b Break, k cluster.BlobKey) bool {
	return s.w.broken(b) && (k.Shard > 0 || !s.w.cfg.Code)
}

// put handles a PUT request.
func (s *store) put(b cluster.BlobID, set cluster.ReplicaSetID, epoch uint32, data []byte, reply func(error)) {
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	if !s.w.calm && s.w.oneIn(300) {
		reply(cluster.ENOSPC)
		return
	}
	s.w.rules.put(b, data)
	s.arrive(keyOf(b), segment.Meta{Set: set, Epoch: epoch}, data, reply)
}

// arrive stores the data of a PUT request, and replies after the next sync.
func (s *store) arrive(k cluster.BlobKey, meta segment.Meta, data []byte, reply func(error)) {
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	err := s.disk.put(k, meta, data)
	if errors.Is(err, cluster.ECONFLICT) {
		s.w.rules.missf("store %d: blob %v, shard %d, is put with another content", s.id, k.Blob, k.Shard)
	}
	if err != nil || s.broken(BreakSync, k) {
		reply(err)
		return
	}
	s.acks = append(s.acks, func() {
		if s.w.cfg.Full {
			s.w.rules.blobs[k.Blob].synced = s.w.now
		}
		reply(nil)
	})
	s.planSync()
}

func (s *store) planSync() {
	if s.syncs {
		return
	}
	s.syncs = true
	d := s.w.between(100*time.Microsecond, 2*time.Millisecond)
	if !s.w.calm && s.w.oneIn(250) {
		d = s.w.between(10*time.Millisecond, 2*time.Second)
	}
	p := s.n.proc
	s.w.after(d, func() {
		if !p.alive {
			return
		}
		s.syncs = false
		s.disk.sync()
		acks := s.acks
		s.acks = nil
		for _, ack := range acks {
			ack()
		}
	})
}

// drop handles a DELETE request.
func (s *store) drop(keys []cluster.BlobKey, reply func(error)) {
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	for _, k := range keys {
		s.w.rules.dropped(s, k.Blob)
	}
	if err := s.disk.drop(keys); err != nil {
		s.w.failf("store %d: delete: %v", s.id, err)
	}
	s.planSync()
	reply(nil)
}

// crash loses some or all of the data that was not durable.
func (s *store) crash() {
	s.syncs, s.acks = false, nil
	if !s.lost {
		s.disk.crash()
	}
}

// modelDisk is a disk that keeps copies in memory.
type modelDisk struct {
	w      *World
	keys   []cluster.BlobKey // sorted
	copies map[cluster.BlobKey]copyOf
	recent []cluster.BlobKey // put since the last sync
	gone   []goneCopy        // deleted since the last sync
}

type copyOf struct {
	data    []byte
	meta    segment.Meta
	durable bool
}

type goneCopy struct {
	key  cluster.BlobKey
	data []byte
	meta segment.Meta
}

func newModelDisk(w *World) *modelDisk {
	return &modelDisk{w: w, copies: map[cluster.BlobKey]copyOf{}}
}

func (d *modelDisk) put(k cluster.BlobKey, meta segment.Meta, data []byte) error {
	if c, ok := d.copies[k]; ok {
		if string(c.data) != string(data) {
			return cluster.ECONFLICT
		}
		return nil
	}
	i, _ := slices.BinarySearchFunc(d.keys, k, compareKeys)
	d.keys = slices.Insert(d.keys, i, k)
	d.copies[k] = copyOf{data: data, meta: meta}
	d.recent = append(d.recent, k)
	return nil
}

func (d *modelDisk) get(k cluster.BlobKey) ([]byte, error) {
	if c, ok := d.copies[k]; ok {
		return c.data, nil
	}
	return nil, cluster.ENOBLOB
}

func (d *modelDisk) remove(k cluster.BlobKey) {
	i, _ := slices.BinarySearchFunc(d.keys, k, compareKeys)
	d.keys = slices.Delete(d.keys, i, i+1)
	delete(d.copies, k)
}

func (d *modelDisk) drop(keys []cluster.BlobKey) error {
	for _, k := range keys {
		if c, ok := d.copies[k]; ok {
			if c.durable {
				d.gone = append(d.gone, goneCopy{k, c.data, c.meta})
			}
			d.remove(k)
		}
	}
	return nil
}

func (d *modelDisk) list(after cluster.BlobKey, n int) []cluster.BlobKey {
	i, found := slices.BinarySearchFunc(d.keys, after, compareKeys)
	if found {
		i++
	}
	return slices.Clone(d.keys[i:min(i+n, len(d.keys))])
}

func (d *modelDisk) durable(k cluster.BlobKey) bool { return d.copies[k].durable }

func (d *modelDisk) meta(k cluster.BlobKey) segment.Meta { return d.copies[k].meta }

func (d *modelDisk) sync() {
	for _, k := range d.recent {
		if c, ok := d.copies[k]; ok {
			c.durable = true
			d.copies[k] = c
		}
	}
	d.recent, d.gone = d.recent[:0], d.gone[:0]
}

// crash undoes a random subset of the unsynced changes.
func (d *modelDisk) crash() {
	for _, k := range d.recent {
		if _, ok := d.copies[k]; ok && d.w.oneIn(2) {
			d.remove(k)
		}
	}
	for _, c := range d.gone {
		if _, ok := d.copies[c.key]; !ok && d.w.oneIn(2) {
			_ = d.put(c.key, c.meta, c.data)
		}
	}
	d.sync()
}
