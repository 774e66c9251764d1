package adapter

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const testBlob = 1000 // bytes

var errLostReply = errors.New("the reply was lost")

// A sizedVolume is a volume with one file and one open set, which is not counted at first.
type sizedVolume struct {
	*setMachine
	RepairView
	open     volume.ReplicaSet
	stores   []repair.Store
	written  uint32 // blobs
	seq      uint64
	proposed int  // commands of the resizer
	lossy    bool // their replies are lost
}

// newSizedVolume returns a volume on disks whose sets are full with perSet blobs.
func newSizedVolume(t *testing.T, perSet uint64) *sizedVolume {
	v := &sizedVolume{setMachine: newSetMachine(t)}
	v.RepairView = v.view
	for i, node := range []cluster.NodeID{"a", "b", "c"} {
		v.stores = append(v.stores, repair.Store{ID: cluster.StoreID(i + 1), Node: node, Up: true, Capacity: 100 * perSet * testBlob})
	}
	v.do(volume.Format{HashKey: [16]byte{1}, Class: cluster.Class{Copies: 2}, Mode: 0o755})
	v.do(&fsm.OpenWriter{Node: "a", Nonce: 1})
	v.do(volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1})
	v.open = v.set(volume.ReplicaSet{Members: []cluster.StoreID{1, 2}, Copies: 2})
	return v
}

func (v *sizedVolume) view() volume.View { return volume.View{Reader: v.Reader()} }

func (v *sizedVolume) Sync(context.Context) error { return nil }

func (v *sizedVolume) PutSet(_ context.Context, s repair.Set) (repair.Set, error) {
	return RepairSet(v.set(SetRecord(s)), s.Used), nil
}

// write gives each of the slots of the file a new blob in a set.
func (v *sizedVolume) write(set volume.ReplicaSet, slots ...int) {
	file, _ := v.view().Lookup(cluster.RootIno, "f")
	var entries []cluster.Entry
	add := func(c fsm.Body) {
		v.index++
		v.seq++
		env := fsm.Envelope{Time: 1, Writer: 1, Lane: 1, Seq: v.seq, LowWater: v.written + 1}
		entries = append(entries, cluster.Entry{Index: v.index, Term: 1, Command: fsm.AppendCommand(nil, env, c)})
	}
	for _, slot := range slots {
		id := cluster.MakeBlobID(1, v.written+1)
		add(volume.CommitExtents{
			Ino: file.Ino, Blobs: []volume.NewBlob{{ID: id, Set: set.ID, Epoch: set.Epoch, Len: testBlob}},
			Extents: []volume.NewExtent{{Off: uint64(slot) * testBlob, Len: testBlob, Blob: id}},
		})
		v.written++
	}
	add(volume.Touch{})
	for _, result := range v.Apply(entries) {
		if _, err := fsm.SplitResult(result); err != nil {
			v.Fatal(err)
		}
	}
}

// leader returns the runner of a new leader.
func (v *sizedVolume) leader() *repair.Runner {
	propose := func(_ context.Context, c fsm.Body) ([]byte, error) {
		v.proposed++
		if result := v.do(c); !v.lossy {
			return result, nil
		}
		return nil, errLostReply
	}
	return repair.New(repair.Config{
		Volume: v, Samples: v.Samples, Look: func() ([]repair.Store, bool) { return v.stores, true },
		Resizer:  Resizer{View: v.view, Propose: propose},
		Demands:  func() repair.Input { return repair.Input{} },
		Balance:  func() bool { return false },
		Parallel: func() int { return 2 },
	})
}

// resize empties the delete queues and runs rounds, each under a new leader, until one proposes nothing.
func (v *sizedVolume) resize() {
	for _, set := range v.view().SetsWithGarbage() {
		c := volume.Collected{Set: set.ID}
		for _, freed := range CollectView(v.view).Garbage(set.ID, 0, int(v.written)) {
			c.Blobs = append(c.Blobs, freed.Blob)
		}
		v.do(c)
	}
	for before := -1; before != v.proposed; {
		before = v.proposed
		if err := v.leader().ResizeJob(nil).Step(v.Context()); err != nil && !errors.Is(err, errLostReply) {
			v.Fatal(err)
		}
	}
}

// wantSmall checks the volume, and that its blobs are in small sets, but not in too many.
func (v *sizedVolume) wantSmall(blobs, perSet uint64) {
	v.Helper()
	volume.Check(v.view(), func(p volume.Problem) { v.Error(p) })
	sets, total := v.Sets(), uint64(0)
	for _, s := range sets {
		total += s.Blobs
		if !s.Counted || s.Bytes > perSet*testBlob || !slices.Equal(s.Members, v.open.Members) {
			v.Fatalf("there is a set %+v", s)
		}
	}
	if total != blobs || uint64(len(sets)) > 2*blobs/perSet+2 {
		v.Fatalf("%d sets have %d blobs, of %d", len(sets), total, blobs)
	}
}

// TestStuckSetIsSplit splits a large read-only set with a lost member. Each leader dies after one command.
func TestStuckSetIsSplit(t *testing.T) {
	const blobs, perSet = 2000, 600
	v := newSizedVolume(t, perSet)
	v.write(v.open, rand.Perm(blobs)...)
	v.open.State = volume.ReadOnly
	v.set(v.open)
	v.stores[0] = repair.Store{ID: 1, Node: "a", Lost: true}
	v.lossy = true
	v.resize()
	v.wantSmall(blobs, perSet)
}

// TestReducedSetGivesBlobsToSlowStore writes to a reduced set while the only other store is slow. Its blobs must
// go to one closed set, which repair widens, and later blobs must wait for that. Writers must notice nothing.
func TestReducedSetGivesBlobsToSlowStore(t *testing.T) {
	v := newSizedVolume(t, 100)
	v.stores[2].Slow = true
	reduced := v.set(volume.ReplicaSet{Members: v.open.Members, Copies: 3})
	for range 2 {
		v.write(reduced, int(v.written), int(v.written)+1)
		v.resize()
	}
	for range 2 {
		plan := repair.NewPlan(&repair.Input{Sets: v.Sets(), Stores: v.stores, Resizes: true})
		if len(plan.Moves) != 1 || !plan.Moves[0].Set.Closed || plan.Moves[0].Set.Blobs != 2 {
			t.Fatalf("the moves are %+v, want one of a closed set with two blobs", plan.Moves)
		}
		if slices.ContainsFunc(plan.Waits, func(w repair.Wait) bool { return w.Set != reduced.ID || w.Why != "" }) {
			t.Errorf("the waits are %+v, want at most the open set in the queue", plan.Waits)
		}
		widened := SetRecord(plan.Moves[0].Set)
		widened.State = volume.ReadOnly
		widened = v.set(widened)
		widened.Members, widened.State = plan.Moves[0].Members(), volume.Writable
		v.set(widened)
		v.resize()
	}
	if v.view().HasBlobs(reduced.ID) {
		t.Error("the reduced set still has blobs")
	}
	v.write(reduced, 0)
}

// TestSetsStayFew overwrites random parts of a file ten times over. All writes use the open set's first epoch.
func TestSetsStayFew(t *testing.T) {
	const blobs, perSet = 200, 10
	v, random := newSizedVolume(t, perSet), rand.New(rand.NewPCG(1, 2))
	v.write(v.open, random.Perm(blobs)...)
	for range 20 {
		v.write(v.open, random.Perm(blobs)[:blobs/2]...)
		v.resize()
		v.wantSmall(blobs, perSet)
	}
}

// TestWantedDuringTransfers lists a store's blobs in pages while they pass from three open sets to closed ones.
func TestWantedDuringTransfers(t *testing.T) {
	const blobs, page = 300, 7
	v, random := newSizedVolume(t, 3), rand.New(rand.NewPCG(1, 2))
	like := volume.ReplicaSet{Members: v.open.Members, Copies: 2}
	sets := []volume.ReplicaSet{v.open, v.set(like), v.set(like)}
	for slot := range blobs {
		v.write(sets[random.IntN(len(sets))], slot)
	}
	resizing, finish := context.WithCancel(t.Context())
	defer func() { <-resizing.Done() }()
	go func() {
		defer finish()
		v.resize()
	}()
	for last := false; !last; {
		last = resizing.Err() != nil
		for after := uint32(0); after < blobs; after += page {
			wants, err := WantedNow(v.Machine, 1, 1, cluster.BlobKey{Group: 1, Blob: cluster.MakeBlobID(1, after)}, page)
			if err != nil {
				t.Fatal(err)
			}
			n := min(page, blobs-after)
			if len(wants) != int(n) || wants[n-1].Key.Blob.Counter() != after+n {
				t.Fatalf("after blob %d, the store should have %+v", after, wants)
			}
		}
	}
}

// A countingReader counts the records that are read.
type countingReader struct {
	fsm.Reader
	records *int
}

func (r countingReader) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, val []byte) bool {
		*r.records++
		return fn(key, val)
	})
}

// TestClosedSetsCostNothing compares the work of writers, health, the collector and another disk's
// census before and after many sets are closed. Decoding a set allocates, so allocations count the sets that are read.
func TestClosedSetsCostNothing(t *testing.T) {
	v := newSizedVolume(t, 1)
	leader := v.leader()
	measure := func(blobs int) map[string]float64 {
		v.write(v.open, rand.Perm(blobs)...)
		v.resize()
		records := 0
		NewSetCache(func() volume.View { return volume.View{Reader: countingReader{v.Reader(), &records}} }).Writable(2)
		costs := map[string]float64{"records for writes and layouts": float64(records)}
		for name, work := range map[string]func(){
			"status":    func() { v.view().SetGroups() },
			"health":    func() { leader.Blocked() },
			"collector": func() { v.view().SetsWithGarbage() },
			"census":    func() { Wanted(v.view(), 1, 3, cluster.BlobKey{}, 10) },
		} {
			costs[name] = testing.AllocsPerRun(20, work)
		}
		t.Logf("%d sets: %v", len(v.Sets()), costs)
		return costs
	}
	few, many := measure(2), measure(testtier.Pick(500, 30_000))
	for name := range few {
		if many[name] > few[name]+250 {
			t.Errorf("%s: the cost grows from %v to %v", name, few[name], many[name])
		}
	}
}

// TestResizerSteps fills one closed set and begins the next. It then drops them, but only once their garbage is gone.
func TestResizerSteps(t *testing.T) {
	s := newSite(t, 0)
	r := Resizer{View: s.view, Propose: func(_ context.Context, c fsm.Body) ([]byte, error) {
		s.proposed++
		return s.do(c), nil
	}}
	b := s.add(s.open, 3)
	s.succeed(r.Count(t.Context(), []cluster.ReplicaSetID{s.open.ID}))
	var closed []cluster.ReplicaSetID
	step := repair.Transfer{From: s.open.ID, Limit: uint64(b[0].Len + b[1].Len)}
	for i, blobs := range [][]sample{b[:2], b[2:]} {
		s.equal("CanTransfer", r.CanTransfer(step.From, step.After), true)
		full, err := r.Transfer(t.Context(), &step)
		s.succeed(err)
		s.equal("the set is full", full, i == 0)
		s.equal("its blobs", CollectView(s.view).Blobs(step.To, 0, 10), idsOf(blobs...))
		if i == 0 {
			s.equal("the position", step.After, b[1].ID)
		}
		closed, step.To = append(closed, step.To), 0
	}
	s.equal("CanTransfer at the end", r.CanTransfer(step.From, 0), false)

	s.free(s.open, b...)
	before := s.proposed
	s.succeed(r.Drop(t.Context(), closed))
	s.equal("the commands for sets with garbage", s.proposed, before)
	s.do(volume.Collected{Set: closed[1], Blobs: idsOf(b[2])})
	s.succeed(r.Drop(t.Context(), closed))
	for i, id := range closed {
		_, exists := s.view().ReplicaSet(id)
		s.equal("the set exists", exists, i == 0)
	}
}
