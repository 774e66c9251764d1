package sim

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// Delays of a node's background jobs.
const (
	fenceAfter   = 1500 * time.Millisecond
	garbageDelay = 2 * time.Second
)

// startJobs starts a node's background jobs. A step of a leader's job runs on any node that believes
// that it is the leader, and runs to its end even if the leadership changes meanwhile.
func (n *node) startJobs() {
	w := n.w
	every := func(lo, hi time.Duration, fn func(t *task)) {
		w.spawn(n.proc, func(t *task) {
			for {
				t.sleep(w.between(lo, hi))
				fn(t)
			}
		})
	}
	leads := func(fn func(t *task)) func(t *task) {
		return func(t *task) {
			if w.group.leader == n || !w.calm && w.oneIn(6) { // a deposed leader may not know it yet
				fn(t)
			}
		}
	}
	every(200*time.Millisecond, 3*time.Second, func(*task) { n.replica.snapshot() })
	every(100*time.Millisecond, time.Second, n.fe.releaseUnlinked)
	every(100*time.Millisecond, time.Second, leads(n.fe.reap))
	every(200*time.Millisecond, 600*time.Millisecond, leads(n.fencer))
	if w.cfg.Pack {
		every(50*time.Millisecond, 600*time.Millisecond, leads(n.packer()))
	}
	if w.cfg.Code {
		every(20*time.Millisecond, 300*time.Millisecond, leads(n.recoder))
	}
	if w.cfg.Repair {
		every(20*time.Millisecond, 300*time.Millisecond, leads(n.repairer))
	} else {
		every(50*time.Millisecond, 800*time.Millisecond, leads(n.fe.maintainSets))
	}
	if w.cfg.Full {
		every(20*time.Millisecond, 300*time.Millisecond, leads(n.resizer))
		every(200*time.Millisecond, 2*time.Second, leads(n.rescuer))
	}

	c := collect.New(collect.Config{
		Group: theGroup, Volume: n.collected(), Stores: collectStores{n}, Delay: garbageDelay, Batch: 16,
	})
	every(300*time.Millisecond, 2*time.Second, leads(func(*task) {
		_, _ = c.StepGarbage(context.Background(), time.Unix(0, int64(w.now)))
		w.count.collected = max(w.count.collected, c.Counters().Garbage)
	}))
	turn := 0
	// A collector runs one step at a time, so the orphan scan has its own.
	search := collect.Config{
		Group: theGroup, Volume: n.collected(), Stores: collectStores{n}, Inspector: n, Moves: neverStuck{}, Delay: garbageDelay, Batch: 24,
	}
	if w.cfg.Full {
		search.Batch = 128
	}
	o := collect.New(search)
	every(50*time.Millisecond, 500*time.Millisecond, leads(func(*task) {
		s := w.stores[turn%len(w.stores)]
		n.searchBegan = w.now
		if done, err := o.StepOrphans(context.Background(), s.id); done || err != nil {
			turn++
		}
		w.count.orphans = max(w.count.orphans, o.Counters().Orphans)
	}))
}

// releaseUnlinked releases the unlinked files that are not open on this node.
func (fe *frontEnd) releaseUnlinked(t *task) {
	s := fe.writer.Current()
	if s == nil {
		return
	}
	var inos []cluster.Ino
	fe.n.replica.view.Unlinked(func(u volume.Unlinked) bool {
		if slices.Contains(u.Holders, s.ID()) && fe.busy[u.Ino] == 0 {
			inos = append(inos, u.Ino)
		}
		return len(inos) < 100
	})
	if len(inos) > 0 {
		_, _, _ = fe.proposeBy(s, volume.ReleaseUnlinked{Inos: inos})
	}
}

// reap frees unlinked files that no writer holds. It acts as if the hold time of fenced writers
// had passed, because their clients have nothing open.
func (fe *frontEnd) reap(*task) {
	w, later := fe.w, fe.w.time()+2*volume.HoldTime
	if fe.n.replica.view.Reapable(later) {
		b := volume.Reap{Max: uint32(1 + w.rng.IntN(20))}
		w.body = b
		_, _, _ = (proposer{fe.n}).Propose(context.Background(), fsm.AppendCommand(nil, fsm.Envelope{Time: later}, b))
	}
}

// fencer fences the writers of nodes that have been unreachable for fenceAfter.
func (n *node) fencer(t *task) {
	w := n.w
	for _, o := range w.nodes {
		since, p := o.since, o.proc
		if o == n || o.up && !o.cut || w.now-since < fenceAfter || o.fenced {
			continue
		}
		n.replica.waitApplied(t, w.readIndex(t, n))
		var ids []cluster.WriterID
		for _, x := range n.replica.m.Writers() {
			if x.Node == o.id && !x.Fenced {
				ids = append(ids, x.ID)
			}
		}
		for _, id := range ids {
			if w.broken(BreakFence) {
				w.rules.writers[id].fenced = true
				continue
			}
			w.fence(t, n, id)
		}
		if !o.up && o.since == since && o.proc == p {
			w.notef("node %s is fenced", o.id)
			o.fenced = true
		}
	}
}

// fence fences a writer, retrying until it succeeds.
func (w *World) fence(t *task, n *node, id cluster.WriterID) {
	b := &fsm.FenceWriter{Writer: id}
	w.body = b
	if _, _, err := (proposer{n}).Propose(context.Background(), fsm.AppendCommand(nil, fsm.Envelope{Time: w.time()}, b)); err != nil {
		w.failf("fencing writer %d: %v", id, err)
	}
}

// maintainSets changes replica sets. It replaces members on lost stores, and occasionally others,
// and makes sets read-only and writable again.
func (fe *frontEnd) maintainSets(t *task) {
	w, r := fe.w, fe.n.replica
	sets := r.view.ReplicaSets()
	if len(sets) == 0 {
		return
	}
	set := sets[w.rng.IntN(len(sets))]
	bad := -1
	for i, m := range set.Members {
		if w.store(m).lost {
			bad = i
		}
	}
	// At rest, a needless move would replace the damaged copies that the scrub must repair.
	if bad < 0 && set.State == volume.Writable && (w.settling || !w.oneIn(3)) {
		return
	}
	if !set.Code.IsZero() {
		// A coded set keeps its members, and only becomes read-only for a while.
		if set.State == volume.Writable {
			set.State = volume.ReadOnly
		} else {
			set.State = volume.Writable
		}
		fe.putSet(t, set)
		return
	}
	if set.State == volume.Writable {
		set.State = volume.ReadOnly
		var ok bool
		if set, ok = fe.putSet(t, set); !ok {
			return
		}
	}
	if bad < 0 && w.oneIn(2) {
		bad = w.rng.IntN(len(set.Members))
	}
	if bad >= 0 && !fe.move(t, &set, bad) {
		return // the set stays read-only until a move succeeds
	}
	if !w.calm && w.oneIn(6) {
		t.sleep(w.between(100*time.Millisecond, 4*time.Second)) // the leader may change meanwhile
	}
	set.State = volume.Writable
	fe.putSet(t, set)
}

func (fe *frontEnd) putSet(t *task, set volume.ReplicaSet) (volume.ReplicaSet, bool) {
	_, body, err := fe.propose(t, volume.PutReplicaSet{Set: set})
	if err != nil {
		return set, false
	}
	res, err := volume.DecodePutReplicaSetResult(body)
	return res.Set, err == nil
}

// move copies a read-only set's blobs to another store, which takes the place of
// member bad.
func (fe *frontEnd) move(t *task, set *volume.ReplicaSet, bad int) bool {
	w, r := fe.w, fe.n.replica
	to := w.stores[w.rng.IntN(len(w.stores))]
	if to.lost || slices.Contains(set.Members, to.id) {
		return false
	}
	r.waitApplied(t, w.readIndex(t, fe.n))
	var ids []cluster.BlobID
	r.view.SetBlobs(set.ID, 0, func(id cluster.BlobID) bool {
		ids = append(ids, id)
		return true
	})
	for _, id := range ids {
		var p []byte
		for _, m := range set.Members {
			s := w.store(m)
			got, ok := call(t, fe.n, s.n, time.Second, func(reply func([]byte)) {
				var p []byte
				if !s.lost {
					p, _ = s.disk.get(keyOf(id))
				}
				reply(p)
			})
			if ok && got != nil {
				p = got
				break
			}
		}
		if p == nil {
			if _, used := r.view.Blob(id); !used {
				continue // it was freed meanwhile
			}
			return false
		}
		err, ok := call(t, fe.n, to.n, 3*time.Second, func(reply func(error)) { to.put(id, set.ID, set.Epoch, p, reply) })
		if !ok || err != nil {
			return false
		}
	}
	set.Members = slices.Clone(set.Members)
	set.Members[bad] = to.id
	w.count.moves++
	return true
}

// collected runs the server's adapter on a simulated replica.
type collected struct {
	adapter.CollectView
	n *node
}

func (n *node) collected() collected { return collected{n.view, n} }

func (n *node) view() volume.View { return n.replica.view }

func (v collected) Sync(context.Context) error {
	w := v.n.w
	v.n.replica.waitApplied(w.cur, w.readIndex(w.cur, v.n))
	return nil
}

func (v collected) Applied() uint64 { return v.n.replica.applied }

func (v collected) Deletable(b cluster.BlobID) bool {
	if v.n.w.broken(BreakCollect) {
		_, used := v.n.replica.view.Blob(b)
		return !used
	}
	return v.CollectView.Deletable(b)
}

func (v collected) Collected(_ context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	_, _, err := v.n.fe.propose(v.n.w.cur, volume.Collected{Set: set, Blobs: blobs})
	return err
}

// collectStores gives the collector access to the stores over the simulated network.
type collectStores struct{ n *node }

func (r collectStores) All() (ids []cluster.StoreID) {
	for _, s := range r.n.w.stores {
		ids = append(ids, s.id)
	}
	return ids
}

func (r collectStores) Up(id cluster.StoreID) bool {
	s := r.n.w.store(id)
	return !s.lost && linked(r.n, s.n)
}

func (r collectStores) List(_ context.Context, id cluster.StoreID, _ cluster.GroupID, after cluster.BlobKey, n int) ([]collect.Copy, error) {
	w := r.n.w
	s := w.store(id)
	ids, ok := call(w.cur, r.n, s.n, time.Second, func(reply func([]collect.Copy)) {
		if !s.lost {
			reply(s.copies(after, n))
		}
	})
	if !ok {
		return nil, cluster.EAGAIN
	}
	return ids, nil
}

func (r collectStores) Delete(_ context.Context, id cluster.StoreID, _ cluster.GroupID, keys []cluster.BlobKey) error {
	w := r.n.w
	s := w.store(id)
	err, ok := call(w.cur, r.n, s.n, time.Second, func(reply func(error)) { s.drop(keys, reply) })
	if !ok {
		return cluster.EAGAIN
	}
	return err
}

// neverStuck is what the search for orphans needs of collect.Moves.
type neverStuck struct{ collect.Moves }

// Stuck implements collect.Moves.
func (neverStuck) Stuck(cluster.ReplicaSetID, []cluster.StoreID) bool { return false }
