package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// maxCopies is the number of copies that all data should have.
const maxCopies = 3

// repairAfter is how long a node may be unreachable before its data is re-replicated.
const repairAfter = 1200 * time.Millisecond

// repaired runs the server's adapter on a simulated replica.
type repaired struct {
	adapter.RepairView
	n *node
}

func (v repaired) Sync(ctx context.Context) error { return v.n.collected().Sync(ctx) }

func (v repaired) PutSet(_ context.Context, s repair.Set) (repair.Set, error) {
	w := v.n.w
	put, ok := v.n.fe.putSet(w.cur, adapter.SetRecord(s))
	if !ok {
		return s, cluster.ECONFLICT
	}
	s.ID, s.Epoch = put.ID, put.Epoch
	return s, nil
}

// repairStores gives repair access to the stores over the simulated network.
type repairStores struct{ n *node }

func (f repairStores) List(ctx context.Context, id cluster.StoreID, after cluster.BlobKey, n int) ([]repair.Copy, error) {
	list, err := collectStores(f).List(ctx, id, theGroup, after, n)
	copies := make([]repair.Copy, len(list))
	for i, x := range list {
		copies[i] = repair.Copy{ID: x.Key.Blob, Len: x.Len, CRC: x.CRC, Shard: x.Key.Shard, Set: x.Set, Epoch: x.Epoch}
	}
	return copies, err
}

// Pull asks the store's node to fetch the blob from the other stores.
func (f repairStores) Pull(_ context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, from []cluster.StoreID) (bool, error) {
	w, s := f.n.w, f.n.w.store(to)
	if s.broken(BreakFill, keyOf(b.ID)) {
		return true, nil
	}
	err, ok := call(w.cur, f.n, s.n, 3*time.Second, func(reply func(error)) {
		w.spawn(s.n.proc, func(t *task) { s.pull(t, b, segment.Meta{Set: set.ID, Epoch: set.Epoch}, from, reply) })
	})
	if !ok {
		return false, cluster.EAGAIN
	}
	return err == nil, err
}

// PullShard implements repair.Stores.
func (f repairStores) PullShard(_ context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, n uint8, from []cluster.StoreID) (bool, error) {
	w, s := f.n.w, f.n.w.store(to)
	if w.broken(BreakFill) {
		return true, nil
	}
	err, ok := call(w.cur, f.n, s.n, 6*time.Second, func(reply func(error)) {
		w.spawn(s.n.proc, func(t *task) { s.pullShard(t, b, set, n, from, reply) })
	})
	if !ok {
		return false, cluster.EAGAIN
	}
	return err == nil, err
}

// pull handles a PULL request as datastore/blob does.
func (s *store) pull(t *task, b repair.Blob, meta segment.Meta, from []cluster.StoreID, reply func(error)) {
	w := s.w
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	k := keyOf(b.ID)
	have, err := s.disk.get(k)
	if err == nil && s.newEnough(k, meta) {
		s.put(b.ID, meta.Set, meta.Epoch, have, reply) // it may not be durable yet
		return
	}
	if w.cfg.Full && errors.Is(err, cluster.ECORRUPT) && s.newEnough(k, meta) {
		reply(nil) // a pull does not read the copy that it keeps
		return
	}
	if errors.Is(err, cluster.ENOBLOB) && !s.fits(0, repairMark) {
		reply(cluster.ENOSPC)
		return
	}
	missing, began := true, w.now
	for _, id := range from {
		src := w.store(id)
		p, ok := call(t, s.n, src.n, time.Second, func(reply func([]byte)) {
			var p []byte
			if !src.lost {
				p, _ = src.disk.get(k)
			}
			reply(p)
		})
		if !ok || src.lost {
			missing = false
			continue
		}
		if len(p) != int(b.Len) || checksum.Sum(p) != b.CRC {
			continue
		}
		if !s.newEnough(k, meta) {
			s.checkSpare(b.ID, began)
		}
		s.renew(k, meta, p, func(p []byte) { s.put(b.ID, meta.Set, meta.Epoch, p, reply) })
		return
	}
	if missing {
		reply(cluster.ENOBLOB)
	} else {
		reply(cluster.EAGAIN)
	}
}

// renew replaces the existing copy with the pulled data. If another pull was faster, it puts
// that copy again, which changes nothing.
func (s *store) renew(k cluster.BlobKey, meta segment.Meta, p []byte, put func(p []byte)) {
	if now, err := s.index().get(k); err == nil {
		if s.newEnough(k, meta) && !s.broken(BreakTwice, k) {
			put(now)
			return
		}
		if err := s.disk.drop([]cluster.BlobKey{k}); err != nil {
			s.w.failf("store %d: %v", s.id, err)
		}
	}
	s.w.count.pulled++
	put(p)
}

// newEnough reports whether a copy was put at the epoch, or at a later one.
func (s *store) newEnough(k cluster.BlobKey, meta segment.Meta) bool {
	at := s.disk.meta(k)
	return at == meta || at.Epoch > meta.Epoch && !s.broken(BreakLate, k)
}

// storeStates returns the state of the stores as n sees it.
func (n *node) storeStates() (stores []repair.Store) {
	w := n.w
	for _, s := range w.stores {
		away := !linked(n, s.n)
		stores = append(stores, repair.Store{
			ID: s.id, Node: s.n.id, Up: !away && !s.lost, Draining: s.draining,
			Lost: s.lost || away && w.now-s.n.since > repairAfter,
		})
		s.measure(&stores[len(stores)-1])
	}
	return stores
}

// repairer is a step of the leader's repair job. It makes at most one move.
func (n *node) repairer(*task) {
	w, v := n.w, repaired{n.view, n}
	if v.Sync(context.Background()) != nil {
		return
	}
	in := repair.Input{Sets: v.Sets(), Stores: n.storeStates(), Parallel: 1}
	if w.cfg.Code {
		in.Codes = []cluster.Code{w.code}
	}
	if w.cfg.Full {
		w.noteSurplus(&in)
	}
	plan := repair.NewPlan(&in)
	// A simulated front-end uses any set, so no set may have fewer copies than the clients rely
	// on.
	plan.Put = slices.DeleteFunc(plan.Put, func(s repair.Set) bool { return s.Code.IsZero() && (s.Copies < maxCopies || len(s.Members) < 2) })
	for _, s := range plan.Put {
		if _, err := v.PutSet(context.Background(), s); err != nil {
			return
		}
	}
	if len(plan.Put) > 0 || len(plan.Moves) == 0 {
		return
	}
	others := func(repair.Set) (ids []cluster.StoreID) {
		for _, s := range n.storeStates() {
			if s.Up {
				ids = append(ids, s.ID)
			}
		}
		return ids
	}
	var moved repair.Volume = v
	if w.cfg.Full {
		if !n.admit(&plan.Moves[0]) {
			return
		}
		n.checkRoom(&plan.Moves[0])
		moved = struct {
			repair.Volume
			repair.Ledger
		}{v, n.ledger()}
	}
	err := repair.Carry(context.Background(), moved, repairStores{n}, others, plan.Moves[0])
	if err == nil {
		w.count.moves++
	} else if errors.Is(err, cluster.ENOBLOB) && w.calm {
		w.failf("repair: %v", err)
	}
}

// drainer occasionally starts or stops draining a store.
func (w *World) drainer(t *task) {
	for !w.settling {
		t.sleep(w.between(500*time.Millisecond, 4*time.Second))
		s := w.stores[w.rng.IntN(len(w.stores))]
		s.draining = !s.draining && !w.settling
	}
}

// fullyRepaired reports whether every set with blobs is writable and has its full number of live
// members, and no store has a copy that does not belong there.
func (w *World) fullyRepaired() bool {
	l := w.group.leader
	if l == nil || l.replica.applied != w.group.last() {
		return false
	}
	for _, s := range adapter.RepairView(l.view).Sets() {
		if !s.Used {
			continue
		}
		if s.State != repair.Writable || len(s.Members) < max(int(s.Copies), s.Code.Shards()) {
			return false
		}
		for _, m := range s.Members {
			if w.store(m).lost {
				return false
			}
		}
	}
	for _, s := range w.stores {
		if s.lost {
			continue
		}
		for _, x := range s.copies(cluster.BlobKey{}, 1<<20) {
			h, ok := l.collected().Home(x.Key.Blob)
			if i := slices.Index(h.Members, s.id); ok && (i < 0 || keyAt(h.Code, x.Key.Blob, i) != x.Key) {
				return false
			}
		}
	}
	return true
}

// copies lists up to n of the store's copies with keys above after. With Config.Repair it lists
// only durable ones, as a store's index does.
func (s *store) copies(after cluster.BlobKey, n int) (list []collect.Copy) {
	for _, k := range s.disk.list(after, n) {
		if s.w.cfg.Repair && !s.disk.durable(k) {
			continue
		}
		meta := s.disk.meta(k)
		x := collect.Copy{Key: k, Set: meta.Set, Epoch: meta.Epoch}
		if p, err := s.index().get(k); err == nil {
			x.Len, x.CRC = uint32(len(p)), checksum.Sum(p)
		}
		list = append(list, x)
	}
	return list
}

// Home implements collect.Volume.
func (v collected) Home(b cluster.BlobID) (h collect.Home, ok bool) {
	if !v.n.w.cfg.Repair {
		return h, false
	}
	return v.CollectView.Home(b)
}

// Has implements collect.Stores.
func (r collectStores) Has(_ context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	w, s := r.n.w, r.n.w.store(id)
	has, ok := call(w.cur, r.n, s.n, time.Second, func(reply func(bool)) {
		p, err := s.index().get(key)
		reply(!s.lost && err == nil && s.disk.durable(key) && len(p) == int(length) && (key.Shard > 0 || checksum.Sum(p) == crc))
	})
	return ok && has
}

// DeleteMoved implements collect.Stores.
func (r collectStores) DeleteMoved(_ context.Context, id cluster.StoreID, _ cluster.GroupID, copies []collect.Copy) error {
	w, s := r.n.w, r.n.w.store(id)
	began := r.n.searchBegan
	err, ok := call(w.cur, r.n, s.n, time.Second, func(reply func(error)) { s.dropMoved(copies, began, reply) })
	if !ok {
		return cluster.EAGAIN
	}
	return err
}

// dropMoved handles a DELETE request for copies that have moved to other stores.
func (s *store) dropMoved(copies []collect.Copy, began time.Duration, reply func(error)) {
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	var keys []cluster.BlobKey
	for _, x := range copies {
		meta := s.disk.meta(x.Key)
		if _, err := s.index().get(x.Key); err != nil || meta != (segment.Meta{Set: x.Set, Epoch: x.Epoch}) && !s.broken(BreakMoved, x.Key) {
			continue
		}
		if b := s.w.rules.storedBlob(x.Key.Blob); b != nil && b.refs > 0 {
			set := s.w.rules.sets[b.set]
			if i := slices.Index(set.Members, s.id); i >= 0 && keyAt(set.Code, x.Key.Blob, i) == x.Key {
				s.w.rules.missf("store %d deletes its copy of blob %v, shard %d, and is a member of its set %d", s.id, x.Key.Blob, x.Key.Shard, b.set)
			}
		}
		s.checkSpare(x.Key.Blob, began)
		keys = append(keys, x.Key)
		s.w.count.movedDeleted++
	}
	if err := s.disk.drop(keys); err != nil {
		s.w.failf("store %d: delete: %v", s.id, err)
	}
	s.planSync()
	reply(nil)
}
