package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A ledgerWorld is a world with one set, whose volume records stranded blobs. A failed pull with a
// source that is down returns EAGAIN.
type ledgerWorld struct {
	*world
	records map[cluster.BlobID]Stranded
	largest int // the most verdicts in one call
}

func newLedgerWorld(t *testing.T, set string, blobs int) *ledgerWorld {
	return &ledgerWorld{world: newWorld(t, eightStores, set, blobs), records: map[cluster.BlobID]Stranded{}}
}

func (w *ledgerWorld) Disks() []Store { return w.stores }

func (w *ledgerWorld) IsStranded(id cluster.BlobID) bool { return w.records[id].Fate != 0 }

func (w *ledgerWorld) Stranded(after cluster.BlobID, n int) (list []Stranded) {
	for _, id := range slices.Sorted(maps.Keys(w.records)) {
		if x := w.records[id]; id > after && len(list) < n {
			x.Set = *w.set(1)
			list = append(list, x)
		}
	}
	return list
}

func (w *ledgerWorld) Judge(_ context.Context, verdicts []Verdict) error {
	w.largest = max(w.largest, len(verdicts))
	for _, v := range verdicts {
		x, ok := w.records[v.Blob]
		if !ok {
			x = Stranded{Blob: w.blobs[v.Blob].Blob, Former: w.set(1).Members}
		}
		x.Fate = v.Fate
		w.records[v.Blob] = x
		if v.Fate == FateRescued {
			delete(w.records, v.Blob)
		}
	}
	return nil
}

// PutSet exempts the stranded blobs from the world's check that each member has every blob.
func (w *ledgerWorld) PutSet(ctx context.Context, s Set) (Set, error) {
	all := maps.Clone(w.blobs)
	defer func() { w.blobs = all }()
	maps.DeleteFunc(w.blobs, func(id cluster.BlobID, _ worldBlob) bool { return s.State == ReadOnly || w.IsStranded(id) })
	return w.world.PutSet(ctx, s)
}

func (w *ledgerWorld) Probe(_ context.Context, b Blob, code cluster.Code, from []cluster.StoreID) error {
	good := 0
	for i, id := range from {
		c := w.copyOf(&Set{Code: code}, b, i)
		if w.has(id, c.key()) {
			good++
		}
	}
	if good >= code.Takes() {
		return nil
	}
	return w.unsure(cluster.ECORRUPT, from)
}

func (w *ledgerWorld) unsure(err error, from []cluster.StoreID) error {
	if err != nil && slices.ContainsFunc(from, func(id cluster.StoreID) bool { return id != 0 && !w.store(id).Up }) {
		return cluster.EAGAIN
	}
	return err
}

func (w *ledgerWorld) Pull(ctx context.Context, to cluster.StoreID, b Blob, set Set, from []cluster.StoreID) (bool, error) {
	if slices.Contains(from, to) {
		w.t.Errorf("disk %d replaces its own source", to)
	}
	copied, err := w.world.Pull(ctx, to, b, set, from)
	return copied, w.unsure(err, from)
}

func (w *ledgerWorld) PullShard(ctx context.Context, to cluster.StoreID, b Blob, set Set, n uint8, from []cluster.StoreID) (bool, error) {
	if from[n-1] == to {
		w.t.Errorf("disk %d replaces its own source", to)
	}
	copied, err := w.world.PullShard(ctx, to, b, set, n, from)
	return copied, w.unsure(err, from)
}

// firstBlob is the blob that a move copies first.
var firstBlob = cluster.MakeBlobID(1, 1)

// dropFirst takes firstBlob from store 2.
func (w *ledgerWorld) dropFirst() {
	maps.DeleteFunc(w.copies[2], func(k cluster.BlobKey, _ Copy) bool { return k.Blob == firstBlob })
}

// replaceFirst moves the set from store 1 to store 8.
func (w *ledgerWorld) replaceFirst() error {
	return Carry(bg, w, w, nil, Move{Set: *w.set(1), Reason: Lost, From: 1, To: 8})
}

func (w *ledgerWorld) expectRescue(when string, wantRescued, wantLost int) {
	w.t.Helper()
	if rescued, lost, err := Rescue(bg, w, w, 1); err != nil || rescued != wantRescued || lost != wantLost {
		w.t.Fatalf("%s: %d blobs were rescued and %d lost (%v), want %d and %d", when, rescued, lost, err, wantRescued, wantLost)
	}
}

var fragileSets = []string{"1: 1 2 copies=2", "1: 1 2 3 code=2+1"}

// TestStrandedBlob loses a disk while another lacks one blob. The move must finish, the blob must
// count as lost only once that disk is removed, and the disk's return must undo the loss.
func TestStrandedBlob(t *testing.T) {
	for _, set := range fragileSets {
		w := newLedgerWorld(t, set, 10)
		w.lose(1)
		w.dropFirst()
		if err := w.replaceFirst(); err != nil || len(w.copies[8]) != 9 || !w.IsStranded(firstBlob) {
			t.Fatalf("%s: got %v, %d copies and the records %v", set, err, len(w.copies[8]), w.records)
		}
		w.expectRescue("while the disk is down", 0, 0)
		w.store(1).Readable = true
		w.expectRescue("while the disk lists the blob, but cannot be read", 0, 0)
		w.store(1).Readable, w.store(1).GivenUp = false, true
		w.expectRescue("after the removal", 0, 1)
		w.store(1).Up, w.store(8).Up = true, false
		w.expectRescue("while the new member is down", 0, 0)
		if fate := w.records[firstBlob].Fate; fate != FateStranded {
			t.Errorf("%s: a blob that was found has the fate %d", set, fate)
		}
		w.store(8).Up = true
		w.expectRescue("after the return", 1, 0)
		w.check()
	}
}

// TestHastyVerdict shows that TestStrandedBlob depends on the rule LostAnswered.
func TestHastyVerdict(t *testing.T) {
	testtier.Mutation(t)
	w := newLedgerWorld(t, fragileSets[0], 1)
	w.lose(1)
	w.dropFirst()
	if err := w.replaceFirst(); err != nil {
		t.Fatal(err)
	}
	mutation.Break(mutation.LostAnswered)
	defer mutation.Restore()
	w.expectRescue("without the rule", 0, 1)
}

// TestUndecidedBlob checks that a move which may not strand a blob copies all the others, and then fails.
func TestUndecidedBlob(t *testing.T) {
	for _, set := range fragileSets {
		w := newLedgerWorld(t, set, 10)
		w.store(1).Up, w.store(1).Lost = false, false // the disk is only briefly down
		w.dropFirst()
		if err := w.replaceFirst(); !errors.Is(err, cluster.EAGAIN) || len(w.copies[8]) != 9 || len(w.records) > 0 {
			t.Errorf("%s: got %v, %d copies and the records %v", set, err, len(w.copies[8]), w.records)
		}
	}
}

// TestWholeSetLost loses the only disk of many blobs. The move must wait for the disk's removal,
// and then record the blobs in bounded steps. A copy on the new member must be found.
func TestWholeSetLost(t *testing.T) {
	const blobs = page + 10
	w := newLedgerWorld(t, "1: 1 copies=1", blobs)
	key := cluster.BlobKey{Blob: firstBlob}
	w.copies[8][key] = w.copies[1][key]
	planned := func() bool { return len(NewPlan(&Input{Sets: w.Sets(), Stores: w.stores}).Moves) > 0 }
	w.lose(1)
	if err := w.replaceFirst(); planned() || err == nil || len(w.records) > 0 || w.calls > 3*maxUnanswered {
		t.Fatalf("before the removal: got %v after %d calls, and %d records", err, w.calls, len(w.records))
	}
	w.store(1).GivenUp = true
	if !planned() {
		t.Error("no move is planned after the removal")
	}
	if err := w.replaceFirst(); err != nil {
		t.Fatal(err)
	}
	w.expectRescue("after the removal", 1, blobs-1)
	if w.largest > page {
		t.Errorf("one step had %d verdicts", w.largest)
	}
}
