package sim

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// A damagedDisk is a disk on which some copies are corrupt, or have vanished without being deleted.
type damagedDisk struct {
	disk
	damaged map[cluster.BlobKey]bool // false if corrupt, true if missing
	healing []cluster.BlobKey        // repaired by the next sync
}

func newDamagedDisk(d disk) *damagedDisk {
	return &damagedDisk{disk: d, damaged: map[cluster.BlobKey]bool{}}
}

func (d *damagedDisk) get(k cluster.BlobKey) ([]byte, error) {
	if gone, ok := d.damaged[k]; ok {
		if gone {
			return nil, cluster.ENOBLOB
		}
		return nil, cluster.ECORRUPT
	}
	return d.disk.get(k)
}

func (d *damagedDisk) list(after cluster.BlobKey, n int) (keys []cluster.BlobKey) {
	for _, k := range d.disk.list(after, n+len(d.damaged)) {
		if len(keys) < n && !d.damaged[k] {
			keys = append(keys, k)
		}
	}
	return keys
}

// put repairs a damaged copy, because the sender has the intact data. Like a new copy, it
// becomes durable at the next sync.
func (d *damagedDisk) put(k cluster.BlobKey, meta segment.Meta, data []byte) error {
	if _, ok := d.damaged[k]; ok {
		d.healing = append(d.healing, k)
	}
	return d.disk.put(k, meta, data)
}

func (d *damagedDisk) drop(keys []cluster.BlobKey) error {
	for _, k := range keys {
		delete(d.damaged, k)
	}
	return d.disk.drop(keys)
}

func (d *damagedDisk) sync() {
	for _, k := range d.healing {
		delete(d.damaged, k)
	}
	d.healing = nil
	d.disk.sync()
}

func (d *damagedDisk) crash() {
	d.healing = nil
	d.disk.crash()
}

// damageCopy corrupts or removes a copy, provided that enough good ones remain to survive the store
// losses that may still happen.
func (w *World) damageCopy() {
	s := w.stores[w.rng.IntN(len(w.stores))]
	d := s.disk.(*damagedDisk)
	keys := d.list(cluster.BlobKey{}, 1<<20)
	if s.lost || len(keys) == 0 {
		return
	}
	k := keys[w.rng.IntN(len(keys))]
	b := w.rules.storedBlob(k.Blob)
	if b == nil || b.refs == 0 || !d.durable(k) {
		return
	}
	if _, hurt := d.damaged[k]; hurt {
		return
	}
	set := w.rules.sets[b.set]
	i := slices.Index(set.Members, s.id)
	if i < 0 || keyAt(set.Code, k.Blob, i) != k {
		return
	}
	if w.intactCopies(&set, k.Blob, s) < set.Code.Takes()+w.maxLosses-int(w.count.losses) {
		return
	}
	d.damaged[k] = w.oneIn(2)
	w.count.damaged++
	w.notef("store %d: its copy of %v is hurt, gone %v", s.id, k, d.damaged[k])
}

// intactCopies counts the members of a set, other than but, that have a durable and intact copy or shard
// of a blob.
func (w *World) intactCopies(set *volume.ReplicaSet, b cluster.BlobID, but *store) (n int) {
	for i, m := range set.Members {
		s, k := w.store(m), keyAt(set.Code, b, i)
		if s == but || s.lost || !s.disk.durable(k) {
			continue
		}
		if d, ok := s.disk.(*damagedDisk); ok {
			if _, hurt := d.damaged[k]; hurt {
				continue
			}
		}
		n++
	}
	return n
}

// injectDamage damages copies until the simulation winds down.
func (w *World) injectDamage(t *task) {
	for !w.settling {
		t.sleep(w.between(10*time.Millisecond, 400*time.Millisecond))
		if !w.settling {
			w.damageCopy()
		}
	}
}

// scrub starts the scrubs of a node's stores.
func (n *node) scrub() {
	for _, s := range n.stores {
		m := scrubbed{n, s}
		cfg := scrub.Config{ID: s.id, Store: m, Catalog: m, Source: m, Page: 1 + n.w.rng.IntN(32), Bytes: 1 + n.w.rng.Int64N(1<<20)}
		if n.w.cfg.Full {
			cfg.Page = 16
		}
		x := scrub.New(cfg)
		n.w.spawn(n.proc, func(t *task) {
			var after cluster.BlobKey
			for {
				t.sleep(n.w.between(50*time.Millisecond, 500*time.Millisecond))
				if n.w.cfg.Full { // repair must come across bad blocks too
					t.sleep(n.w.between(0, 3*time.Second))
				}
				if s.lost || n.w.broken(BreakScrub) {
					continue
				}
				r, err := x.Step(context.Background(), after)
				n.w.count.healed += r.Repaired
				if err == nil || scrub.Compare(r.After, after) > 0 {
					after = r.After
				}
				if err == nil && r.Done {
					after = cluster.BlobKey{}
				}
			}
		})
	}
}

// scrubbed adapts a store and its node to package scrub.
type scrubbed struct {
	n *node
	s *store
}

// ListAll implements scrub.Store.
func (x scrubbed) ListAll(after cluster.BlobKey, n int) (infos []segment.Info, err error) {
	if after.Group > theGroup {
		return nil, nil
	}
	for _, k := range x.s.disk.list(after, n) {
		infos = append(infos, segment.Info{Key: k})
	}
	return infos, nil
}

// Verify implements scrub.Store.
func (x scrubbed) Verify(_ context.Context, key cluster.BlobKey) (segment.Info, error) {
	p, err := x.s.disk.get(key)
	if err != nil {
		return segment.Info{}, err
	}
	return segment.Info{Key: key, Len: uint32(len(p)), CRC: checksum.Sum(p)}, nil
}

// Replace implements scrub.Store.
func (x scrubbed) Replace(_ context.Context, key cluster.BlobKey, meta segment.Meta, _ checksum.Sums, data []byte) (bool, error) {
	w, t := x.n.w, x.n.w.cur
	if w.broken(BreakScrubOrder) {
		// Delete the damaged copy before its replacement is stored.
		x.s.drop([]cluster.BlobKey{key}, func(error) {})
	}
	f := &future[error]{task: t}
	if key.Shard > 0 {
		x.s.putShard(key, meta, bytes.Clone(data), f.resolve)
	} else {
		x.s.put(key.Blob, meta.Set, meta.Epoch, bytes.Clone(data), f.resolve)
	}
	t.wait(0, func() bool { return f.set })
	return f.val == nil, f.val
}

// Groups implements scrub.Catalog.
func (x scrubbed) Groups() []cluster.GroupID { return []cluster.GroupID{theGroup} }

// Lookup implements scrub.Catalog.
func (x scrubbed) Lookup(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, fresh bool) (scrub.Want, bool, error) {
	if fresh {
		if err := x.n.collected().Sync(ctx); err != nil {
			return scrub.Want{}, false, err
		}
	}
	want, ok := adapter.WantKey(x.n.view(), id, key)
	x.breakVerify(&want)
	return want, ok, nil
}

// List implements scrub.Catalog.
func (x scrubbed) List(_ context.Context, id cluster.StoreID, after cluster.BlobKey, n int) ([]scrub.Want, error) {
	all := adapter.Wanted(x.n.view(), after.Group, id, after, n)
	for i := range all {
		x.breakVerify(&all[i])
	}
	return all, nil
}

// breakVerify injects BreakScrubVerify: scrub compares no checksum of a coded blob.
func (x scrubbed) breakVerify(want *scrub.Want) {
	want.Coded = want.Coded || x.n.w.broken(BreakScrubVerify)
}

// Fetch implements scrub.Source.
func (x scrubbed) Fetch(ctx context.Context, self cluster.StoreID, want scrub.Want) (scrub.Fetched, error) {
	w := x.n.w
	if want.Key.Shard > 0 {
		return x.fetchShard(want)
	}
	type answer struct {
		p   []byte
		err error
	}
	err := error(cluster.ENOBLOB)
	sources := want.Others(self)
	if w.cfg.Full { // a former member may have the last good copy
		all := collectStores{x.n}
		sources = slices.DeleteFunc(all.All(), func(id cluster.StoreID) bool { return id == self || !all.Up(id) })
	}
	for _, id := range sources {
		s := w.store(id)
		a, ok := call(w.cur, x.n, s.n, time.Second, func(reply func(answer)) {
			if s.lost {
				reply(answer{nil, cluster.EDISK})
				return
			}
			p, err := s.disk.get(want.Key)
			if err == nil && !w.calm && w.oneIn(8) {
				// Corrupt the data where no transport checksum detects it.
				p = bytes.Clone(p)
				p[len(p)/2] ^= 1
			}
			reply(answer{p, err})
		})
		switch {
		case !ok:
			err = cluster.EAGAIN
		case a.err != nil:
			err = a.err
		default:
			return scrub.Fetched{Data: a.p, Sums: checksum.Sums(nil).Append(a.p)}, nil
		}
	}
	if w.cfg.Full {
		x.n.examine(ctx, want.Key.Blob)
	}
	return scrub.Fetched{}, err
}

// fetchShard rebuilds a shard from the other shards.
func (x scrubbed) fetchShard(want scrub.Want) (scrub.Fetched, error) {
	c, crc, ok := adapter.ShardSource(x.n.view(), want)
	if !ok {
		return scrub.Fetched{}, cluster.EAGAIN
	}
	p, err := x.n.rebuild(x.n.w.cur, c, crc, int(want.Key.Shard)-1)
	return scrub.Fetched{Data: p, Sums: checksum.Sums(nil).Append(p)}, err
}

// healedAll reports whether every required copy is intact.
func (w *World) healedAll() bool {
	l := w.group.leader
	if l == nil || l.replica.applied != w.group.last() {
		return false
	}
	for _, s := range w.stores {
		if s.lost {
			continue
		}
		for k := range s.disk.(*damagedDisk).damaged {
			blob, used := l.replica.view.StoredBlob(k.Blob)
			set, _ := l.replica.view.ReplicaSet(blob.Set)
			if i := slices.Index(set.Members, s.id); used && i >= 0 && keyAt(set.Code, k.Blob, i) == k {
				return false
			}
		}
	}
	return true
}
