package powercut

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
	"github.com/hawserfs/hawser/vfs/writer"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var theCode = cluster.Code{K: 2, M: 1}

// base creates a volume with large files in blobs, some of them overwritten, small inline files,
// and orphaned blobs of a writer that died before committing them.
func base(t *testing.T, class cluster.Class) *image {
	t.Helper()
	l := &lab{t: t}
	i := &image{files: map[cluster.Ino][]byte{}}
	for range stores + 1 {
		i.disks = append(i.disks, vfs.NewCrashableMem())
	}
	r := open(l, i, 0, 0, 0)
	must := func(b fsm.Body) {
		if _, err := r.propose(b); err != nil {
			t.Fatal(err)
		}
	}
	must(volume.Format{HashKey: [16]byte{1}, Mode: 0o777, Class: class})
	for _, m := range [][]cluster.StoreID{{1, 2}, {2, 3}} {
		must(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: m, Copies: copies}})
	}
	must(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{3, 4, 5}, Copies: 1, Code: theCode}})
	content := func(n, size int) []byte { return bytes.Repeat([]byte(fmt.Sprintf("%06d.", n)), size/7) }
	for n := range 4 {
		ino := r.file(fmt.Sprintf("big%d", n), content(n, 140<<10))
		if n%2 == 0 {
			r.write(ino, content(10+n, 160<<10))
		}
		r.file(fmt.Sprintf("small%d", n), content(20+n, 5000))
	}
	s, err := r.writer.Session(r.ctx)
	if err != nil {
		t.Fatal(err)
	}
	for n := range 2 {
		if _, _, err := r.place.Place(r.ctx, theGroup, placement.Options{Copies: copies}, s.Alloc, [][]byte{content(30+n, 100<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	must(&fsm.FenceWriter{Writer: s.ID()})
	r.check("at the beginning")
	return r.close()
}

// A job is a background job to be interrupted.
type job struct {
	name         string
	class        cluster.Class
	lost, drains cluster.StoreID
	// prepare, if not nil, sets up the volume before any power cut.
	prepare func(r *rig) error
	// run performs the job's remaining work. Any error not caused by the power cut fails the
	// test.
	run func(r *rig) error
	// done lists the work that remains.
	done func(r *rig) []string
}

var jobs = []job{
	{name: "repair", class: cluster.Class{Copies: copies}, lost: 2, run: (*rig).repair, done: (*rig).unmoved},
	{name: "drain", class: cluster.Class{Copies: copies}, drains: 2, run: (*rig).repair, done: (*rig).unmoved},
	{name: "rebalance", class: cluster.Class{Copies: copies}, run: (*rig).rebalance, done: (*rig).unbalanced},
	{name: "collect", class: cluster.Class{Copies: copies}, run: (*rig).collect, done: (*rig).uncollected},
	{name: "recode", class: cluster.Class{Copies: copies, Code: theCode}, run: (*rig).recode, done: (*rig).uncoded},
	{name: "pack", class: cluster.Class{Copies: copies}, run: (*rig).pack, done: (*rig).unpacked},
	{name: "rebuild", class: cluster.Class{Copies: copies, Code: theCode}, prepare: (*rig).recode, lost: 4, run: (*rig).repair, done: (*rig).unmoved},
	{name: "drain shards", class: cluster.Class{Copies: copies, Code: theCode}, prepare: (*rig).recode, drains: 4, run: (*rig).repair, done: (*rig).unmoved},
	{name: "convert to a code", class: cluster.Class{Copies: copies}, run: (*rig).toCode, done: (*rig).notCode},
	{name: "convert to copies", class: cluster.Class{Copies: copies, Code: theCode}, prepare: (*rig).recode, run: (*rig).toCopies, done: (*rig).notCopies},
	{name: "compact", class: cluster.Class{Copies: copies}, prepare: (*rig).fragment, run: (*rig).compact, done: (*rig).uncompacted},
	{name: "convert to a stripe unit", class: cluster.Class{Copies: copies}, prepare: (*rig).lengthen, run: (*rig).toUnits, done: (*rig).notUnits},
	{name: "empty segments", class: cluster.Class{Copies: copies}, prepare: (*rig).scatter, run: (*rig).emptySegments, done: (*rig).oldSegments},
}

// TestCuts runs each job with a power cut at its nth sync, for a range of n, and then resumes
// it.
func TestCuts(t *testing.T) {
	for _, j := range jobs {
		t.Run(j.name, func(t *testing.T) {
			l, begun := &lab{t: t, seed: testtier.Seed(t)}, time.Now()
			syncs, cuts := j.cutAll(l)
			for try := 0; cuts == 0 && try < 20; try++ { // placement is random, and may leave nothing to move
				syncs, cuts = j.cutAll(l)
			}
			t.Logf("%d syncs, the power went at %d of them, %v", syncs, cuts, time.Since(begun).Round(time.Millisecond))
			if cuts == 0 {
				t.Error("the power never went")
			}
		})
	}
}

// TestBroken checks that deliberately injected bugs are detected.
func TestBroken(t *testing.T) {
	for _, c := range []struct {
		name  string
		fault fault
		job   int
		want  string
	}{
		{"a disk does not sync", syncsDoNothing, 0, "on store"},
		{"a new member has nothing", fillsNothing, 1, "on store"},
		{"a job is not resumed", neverResumed, 1, "there is left"},
		{"… nor is this one", neverResumed, 4, "there is left"},
		{"a new member has no shards", fillsNothing, 7, "on store"},
		{"shards are not resumed", neverResumed, 6, "there is left"},
		{"a conversion is not resumed", neverResumed, 8, "there is left"},
		{"… nor is this one", neverResumed, 9, "there is left"},
		{"a compaction is not resumed", neverResumed, 10, "there is left"},
		{"units are not resumed", neverResumed, 11, "there is left"},
		{"segments are not emptied again", neverResumed, 12, "there is left"},
		{"a shard is another one's", mixesShards, 6, "do not fit together"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var found []string
			for seed := range uint64(20) { // each seed selects other syncs, and not all of them reveal the bug
				l := &lab{t: t, fault: c.fault, seed: seed}
				jobs[c.job].cutAll(l)
				if found = l.found; strings.Contains(strings.Join(found, "\n"), c.want) {
					return
				}
			}
			t.Errorf("want %q, found %q", c.want, found)
		})
	}
}

// cutAll runs the job once to completion, and then with a power cut at each of its syncs, or at
// a sample of them. It stops at the first failure.
func (j *job) cutAll(l *lab) (syncs, cuts int) {
	from := base(l.t, j.class)
	if j.prepare != nil {
		r := open(l, from, 0, 0, 0)
		if err := j.prepare(r); err != nil {
			l.t.Fatalf("before the job: %v", err)
		}
		from = r.close()
	}
	r := open(l, from.clone(), 0, j.lost, j.drains)
	if err := j.run(r); err != nil {
		l.failf("the job: %v", err)
	}
	r.cutter.mu.Lock()
	syncs = r.cutter.syncs
	r.cutter.mu.Unlock()
	j.ends(r)
	r.close()
	stride := 1
	if !everyChange {
		stride = max(1, syncs/testtier.Pick(8, 24))
	}
	for n := 1 + int(l.seed%uint64(stride)); n <= syncs && len(l.found) == 0; n += stride {
		if j.cutAt(l, from, n) {
			cuts++
		}
	}
	return syncs, cuts
}

// cutAt cuts the power at the job's nth sync, and again while the job resumes. It then finishes
// the job and checks the result. It reports whether a cut happened.
func (j *job) cutAt(l *lab, from *image, n int) bool {
	l.t.Helper()
	went := false
	at := from.clone()
	for i, sync := range []int{n, 1 + n/3, 0} {
		r := open(l, at, sync, j.lost, j.drains)
		r.check(fmt.Sprintf("sync %d, opened again", n))
		if i == 0 || l.fault != neverResumed {
			if err := j.run(r); err != nil && !r.isCut(err) {
				l.failf("sync %d: the job: %v", n, err)
			}
		}
		if sync == 0 {
			j.ends(r)
		}
		at = r.close()
		went = went || r.after != nil
		if len(l.found) > 0 {
			l.failf("the power went at sync %d", n)
			return went
		}
	}
	return went
}

// ends checks that a finished job has done all its work and lost nothing, and that the next
// garbage collection removes its leftovers.
func (j *job) ends(r *rig) {
	r.t.Helper()
	r.check("at the end")
	if left := j.done(r); len(left) > 0 {
		r.failf("the job is done, and there is left: %v", left)
	}
	// Fence the writers, which have all died.
	for _, w := range r.machine.Writers() {
		if _, err := r.propose(&fsm.FenceWriter{Writer: w.ID}); err != nil {
			r.failf("fencing: %v", err)
		}
	}
	if err := r.collect(); err != nil {
		r.failf("collecting: %v", err)
	}
	if left := r.uncollected(); len(left) > 0 {
		r.failf("after a collection there is left: %v", left)
	}
	r.check("after a collection")
}

// capacity is the size of a store in bytes. It is small, so that the test's data affects the
// balance.
const capacity = 2 << 20

// storeStates returns the state of the stores for the repair planner.
func (r *rig) storeStates() (all []repair.Store) {
	for i := range stores {
		id := cluster.StoreID(i + 1)
		all = append(all, repair.Store{
			ID: id, Node: cluster.NodeID(fmt.Sprintf("n%d", id)), Up: id != r.lost, Lost: id == r.lost, Draining: id == r.drains, Capacity: capacity,
		})
	}
	return all
}

// repair replaces members until none needs replacing.
func (r *rig) repair() error { return r.move(false) }

// rebalance is like repair, but also balances the usage of the stores.
func (r *rig) rebalance() error { return r.move(true) }

// plan returns the next steps of the repair.
func (r *rig) plan(balance bool) repair.Plan {
	return repair.NewPlan(&repair.Input{Sets: repaired{r, r.view}.Sets(), Stores: r.storeStates(), Parallel: 1, Balance: balance, Codes: []cluster.Code{theCode}})
}

func (r *rig) move(balance bool) error {
	v := repaired{r, r.view}
	for {
		plan := r.plan(balance)
		for _, s := range plan.Put {
			if s.ID == 0 {
				continue // a new set, which only writers would need
			}
			if _, err := v.PutSet(r.ctx, s); err != nil {
				return err
			}
		}
		if len(plan.Moves) == 0 {
			return nil
		}
		if err := repair.Carry(r.ctx, v, r.repairStores(), nil, plan.Moves[0]); err != nil {
			return err
		}
	}
}

// unmoved lists the sets with blobs that have a lost or draining member, or are not writable.
func (r *rig) unmoved() (left []string) {
	for _, s := range r.view().ReplicaSets() {
		if r.view().HasBlobs(s.ID) && (s.State != volume.Writable || slices.Contains(s.Members, r.lost) || slices.Contains(s.Members, r.drains)) {
			left = append(left, fmt.Sprintf("set %+v", s))
		}
	}
	return left
}

// unbalanced returns the moves that are left, and the sets that are not settled.
func (r *rig) unbalanced() []string {
	left := r.unmoved()
	for _, m := range r.plan(true).Moves {
		left = append(left, fmt.Sprintf("%+v", m))
	}
	return left
}

// repaired runs the server's repair adapter on the rig.
type repaired struct {
	*rig
	adapter.RepairView
}

// Sets adds the sizes that rebalancing needs.
func (v repaired) Sets() []repair.Set {
	sets := v.RepairView.Sets()
	for i := range sets {
		sets[i].Bytes = v.bytes(sets[i].ID)
	}
	return sets
}

func (r *rig) repairStores() repair.Stores {
	k := r.collectStores()
	s := adapter.RepairStores{Blobs: k.Blobs, Group: theGroup, Up: k.Up, Readable: k.Up}
	if r.fault == fillsNothing {
		return noPulls{s}
	}
	return s
}

// noPulls reports pulls as successful without copying anything.
type noPulls struct{ repair.Stores }

func (noPulls) Pull(context.Context, cluster.StoreID, repair.Blob, repair.Set, []cluster.StoreID) (bool, error) {
	return true, nil
}

func (noPulls) PullShard(context.Context, cluster.StoreID, repair.Blob, repair.Set, uint8, []cluster.StoreID) (bool, error) {
	return true, nil
}

func (v repaired) Sync(ctx context.Context) error { return v.ctx.Err() }

// bytes returns the total size of a set's blobs.
func (r *rig) bytes(set cluster.ReplicaSetID) (n uint64) {
	r.view().SetBlobs(set, 0, func(id cluster.BlobID) bool {
		b, _ := r.view().StoredBlob(id)
		n += uint64(b.Len)
		return true
	})
	return n
}

func (v repaired) PutSet(_ context.Context, s repair.Set) (repair.Set, error) {
	body, err := v.propose(volume.PutReplicaSet{Set: adapter.SetRecord(s)})
	if err != nil {
		return s, err
	}
	put, err := volume.DecodePutReplicaSetResult(body)
	s.ID, s.Epoch = put.Set.ID, put.Set.Epoch
	return s, err
}

// collect deletes all garbage and orphans.
func (r *rig) collect() error {
	c := collect.New(collect.Config{
		Group: theGroup, Volume: collected{r, r.view}, Stores: r.collectStores(), Inspector: r.collectStores(), Delay: 1, Batch: 3,
	})
	for at, more := time.Unix(1, 0), true; more || at.Unix() < 4; at = at.Add(time.Second) {
		var err error
		if more, err = c.StepGarbage(r.ctx, at); err != nil {
			return err
		}
	}
	for i, s := range r.stores {
		for done := s == nil; !done; {
			var err error
			if done, err = c.StepOrphans(r.ctx, cluster.StoreID(i+1)); err != nil {
				return err
			}
		}
	}
	return r.ctx.Err()
}

// uncollected lists the unreferenced data that still exists.
func (r *rig) uncollected() []string {
	left := r.left()
	for _, s := range r.view().ReplicaSets() {
		r.view().Garbage(s.ID, 0, func(g volume.Garbage) bool {
			left = append(left, fmt.Sprintf("garbage %v of set %d", g.Blob, s.ID))
			return true
		})
	}
	return left
}

// collected runs the server's garbage collection adapter on the rig.
type collected struct {
	*rig
	adapter.CollectView
}

func (v collected) Sync(context.Context) error { return v.ctx.Err() }

func (v collected) Applied() uint64 {
	index, _ := v.machine.Applied()
	return index
}

func (v collected) Collected(_ context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	_, err := v.propose(volume.Collected{Set: set, Blobs: blobs})
	return err
}

// collectStores implements collect.Stores with the server's adapter.
type collectStores struct {
	*rig
	adapter.Blobs
}

func (r *rig) collectStores() collectStores {
	locate := func(id cluster.StoreID) (string, bool) { return "", id != r.lost }
	return collectStores{r, adapter.Blobs{Client: r.client, Locate: locate}}
}

func (collectStores) Full(cluster.StoreID) bool { return false }

func (collectStores) All() []cluster.StoreID { return []cluster.StoreID{1, 2, 3, 4, 5} }

func (k collectStores) Up(id cluster.StoreID) bool { return id != k.lost }

// recode encodes every blob that is waiting to be erasure-coded.
func (r *rig) recode() error {
	x := recode.New(recode.Config{
		Group: theGroup, Volume: recoded{recoding.View{View: r.view()}, r}, Blobs: r.place, After: 1,
		Wait: pace.New(0).Wait,
	})
	for {
		_, done, err := x.Step(r.ctx, now()+cluster.Time(time.Hour))
		if err != nil || done {
			return err
		}
	}
}

func (r *rig) uncoded() (left []string) {
	r.view().ToCode(0, func(x volume.ToCode) bool {
		left = append(left, fmt.Sprint(x.Blob))
		return true
	})
	for ino := range r.from.files {
		r.view().Extents(ino, 0, 1<<30, func(e *volume.Extent) bool {
			if b, ok := r.view().Blob(e.Blob); e.Blob != 0 && (!ok || b.Kind != volume.Coded) {
				left = append(left, fmt.Sprintf("blob %v of inode %d", e.Blob, ino))
			}
			return true
		})
	}
	return left
}

// recoded adapts the rig to package recode.
type recoded struct {
	recoding.View
	r *rig
}

func (v recoded) Writer(ctx context.Context) (recode.Writer, error) {
	s, err := v.r.writer.Session(ctx)
	return recodeWriter{s}, err
}

type recodeWriter struct{ *writer.Session }

func (w recodeWriter) Recode(ctx context.Context, b, from cluster.BlobID, to placement.Placed) (bool, error) {
	_, _, err := w.Propose(ctx, volume.Recode{Blob: b, From: from, To: volume.NewBlob{ID: to.Blob, Set: to.Set, Epoch: to.Epoch, Len: to.Len, CRC: to.CRC}})
	return !errors.Is(err, cluster.EAGAIN), err
}

// pack moves the bytes of small files into blobs.
func (r *rig) pack() error {
	p := pack.New(pack.Config{
		Volume: packing.View{View: r.view()}, Mover: mover{r}, After: time.Nanosecond, Min: 1, Max: 12_000,
		Wait: pace.New(0).Wait, Lead: func() bool { return true },
	})
	at := time.Now().Add(time.Hour)
	if err := p.Pack(r.ctx, at); err != nil {
		return err
	}
	return p.Compact(r.ctx, at)
}

func (r *rig) unpacked() (left []string) {
	for ino, content := range r.from.files {
		r.view().Extents(ino, 0, uint64(len(content)), func(e *volume.Extent) bool {
			if e.Blob == 0 {
				left = append(left, fmt.Sprintf("%d bytes of inode %d", e.Len, ino))
			}
			return true
		})
	}
	return left
}

// mover adapts the rig to pack.Mover.
type mover struct{ *rig }

func (m mover) Read(_ context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	return m.fill(id, off, dst)
}

func (m mover) Put(ctx context.Context, class pack.Class, data []byte) (pack.Placed, error) {
	s, err := m.writer.Session(ctx)
	if err != nil {
		return pack.Placed{}, err
	}
	p, given, err := m.place.Place(ctx, theGroup, placement.Options{Copies: class.Copies}, s.Alloc, [][]byte{data})
	s.Finish(given...)
	return pack.Placed{ID: p.Blob, Set: p.Set, Epoch: p.Epoch, Len: p.Len, CRC: p.CRC}, err
}

func (m mover) Relocate(ctx context.Context, blobs []pack.Placed, moves []pack.Move, done []pack.Mark) (int, error) {
	s, err := m.writer.Session(ctx)
	if err != nil {
		return 0, err
	}
	_, body, err := s.Propose(ctx, packing.Command(blobs, moves, done))
	for _, b := range blobs {
		if !errors.Is(err, cluster.EAGAIN) {
			s.Finish(b.ID)
		}
	}
	if err != nil {
		return 0, err
	}
	return packing.Did(body, len(moves))
}
