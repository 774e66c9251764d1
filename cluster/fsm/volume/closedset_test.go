package volume

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/idsum"
)

// count finishes the count of a set.
func (e *dataEnv) count(id cluster.ReplicaSetID) {
	for !e.view.SetSize(id).Counted() {
		e.must("", CountSets{Sets: []cluster.ReplicaSetID{id}})
	}
}

// finishBlobs raises the low-water mark of the writer "a" above all its blobs.
func (e *dataEnv) finishBlobs() {
	e.writers["a"].low = e.writers["a"].counter + 1
	e.must("a", Touch{})
}

func (e *dataEnv) transfer(c TransferBlobs) TransferResult {
	e.t.Helper()
	r, err := DecodeTransferResult(e.must("", c))
	if err != nil {
		e.t.Fatalf("transfer: %v", err)
	}
	return r
}

// changeSet gives a set a state, and other members if any are listed.
func (e *dataEnv) changeSet(id cluster.ReplicaSetID, state SetState, members ...cluster.StoreID) {
	set, _ := e.view.ReplicaSet(id)
	set.State = state
	if len(members) > 0 {
		set.Members = members
	}
	e.must("", PutReplicaSet{Set: set})
}

// writeSlot returns a command that replaces the nth 100 bytes of a file with a new blob.
func (e *dataEnv) writeSlot(file cluster.Ino, n int, set ReplicaSet) CommitExtents {
	c := commitOf(file, e.blob("a", set, 100))
	c.Extents[0].Off = uint64(n) * 100
	return c
}

// TestCountWhileBlobsChange adds and frees blobs on both sides of an unfinished count.
func TestCountWhileBlobsChange(t *testing.T) {
	const n = maxCounted + 10
	w := newMetered(t, n)
	file := w.create("f")
	early := w.writeSlot(file, n, w.set)
	w.batch(n, func(i int) fsm.Body { return w.writeSlot(file, i, w.set) })
	if sizes := w.view.SetSizes(); len(sizes) > 0 {
		t.Fatalf("the commands of an old log have stored sizes: %v", sizes)
	}
	w.must("", CountSets{Sets: []cluster.ReplicaSetID{w.set.ID}})
	if size := w.view.SetSize(w.set.ID); size.Counted() || size.Blobs != maxCounted {
		t.Fatalf("after one step, the size is %+v", size)
	}
	w.ends("from an uncounted set", TransferBlobs{From: w.set.ID}, cluster.ECONFLICT)
	w.must("a", early)
	for _, slot := range []int{0, 1, maxCounted - 1, maxCounted, n - 1} {
		w.must("a", w.writeSlot(file, slot, w.set))
	}
	w.check()
	w.count(w.set.ID)
	if size := w.view.SetSize(w.set.ID); size.Blobs != n+1 || size.Bytes != 100*(n+1) {
		t.Errorf("the size is %+v, want %d blobs", size, n+1)
	}
}

// closedWorld returns a counted set with two blobs of a file, and a closed set with the file's first blob.
func closedWorld(t *testing.T) (w *world, file cluster.Ino, closed cluster.ReplicaSetID) {
	w = newMetered(t, 3)
	file = w.create("f")
	w.count(w.set.ID)
	w.batch(3, func(i int) fsm.Body { return w.writeSlot(file, i, w.set) })
	w.finishBlobs()
	return w, file, w.transfer(TransferBlobs{From: w.set.ID, Limit: 199}).To
}

// TestTransferRules checks that a blob joins no set whose members may lack it, and that its epoch never falls.
func TestTransferRules(t *testing.T) {
	w, file, closed := closedWorld(t)
	more := TransferBlobs{From: w.set.ID, To: closed, Limit: 1000}
	record, _ := w.view.ReplicaSet(closed)
	w.ends("a write to the closed set", w.writeSlot(file, 3, record), cluster.ERETRY)
	w.ends("a write from before the transfer", w.writeSlot(file, 3, w.set), cluster.OK)
	w.ends("to an open set", TransferBlobs{From: closed, To: w.set.ID}, cluster.ECONFLICT)
	changes := w.view.SetChanges()
	w.changeSet(closed, ReadOnly)
	if w.view.SetChanges() == changes {
		t.Error("the change of a closed set was not counted")
	}
	w.ends("to a set that is moving", more, cluster.ECONFLICT)
	w.changeSet(closed, Writable, 2, 1)
	w.ends("to a set with other members", more, cluster.ECONFLICT)
	for range 5 {
		w.changeSet(w.set.ID, ReadOnly)
	}
	w.changeSet(w.set.ID, ReadOnly, 2, 1)
	w.transfer(more)
	from, _ := w.view.ReplicaSet(w.set.ID)
	if to, _ := w.view.ReplicaSet(closed); to.Epoch < from.Epoch {
		t.Errorf("blobs went from epoch %d to epoch %d", from.Epoch, to.Epoch)
	}
	w.check()
}

// TestFreedBlobStaysFreed repeats the commit of a blob that was offered for a transfer and then freed.
func TestFreedBlobStaysFreed(t *testing.T) {
	w, file, _ := closedWorld(t)
	commit := w.writeSlot(file, 3, w.set)
	w.must("a", commit)
	w.transfer(TransferBlobs{From: w.set.ID, Limit: 1000})
	w.must("a", w.writeSlot(file, 3, w.set))
	w.ends("the second commit", commit, cluster.ERETRY)
}

// A meddlingReader calls a function before each Get.
type meddlingReader struct {
	fsm.Reader
	before func(key []byte)
}

func (r meddlingReader) Get(dst, key []byte) ([]byte, bool) {
	r.before(key)
	return r.Reader.Get(dst, key)
}

// TestHomeIsAtomic transfers a blob and moves its former set between two reads of Home.
func TestHomeIsAtomic(t *testing.T) {
	w, _, _ := closedWorld(t)
	done := false
	view := View{meddlingReader{Reader: w.m.Reader(), before: func(key []byte) {
		if key[0] == prefixSet && !done {
			done = true
			w.transfer(TransferBlobs{From: w.set.ID, Limit: 1000})
			w.changeSet(w.set.ID, Writable, 8, 9)
		}
	}}}
	if _, set, _ := view.Home(cluster.MakeBlobID(w.writers["a"].id, 3)); !slices.Equal(set.Members, w.set.Members) {
		t.Errorf("the blob is said to be on %v", set.Members)
	}
}

// wrongSizes is a reader in which each set has one blob too many.
type wrongSizes struct{ fsm.Reader }

func (r wrongSizes) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, val []byte) bool {
		if key[0] == prefixSetSize {
			val = slices.Clone(val)
			val[0]++
		}
		return fn(key, val)
	})
}

// TestCheckFindsWrongSize falsifies the sizes of an open and a closed set.
func TestCheckFindsWrongSize(t *testing.T) {
	w, _, _ := closedWorld(t)
	var found []string
	Check(View{wrongSizes{w.m.Reader()}}, func(p Problem) { found = append(found, p.String()) })
	if len(found) != 2 || !strings.Contains(found[0], "records 3 blobs of 200 bytes, but has 2") {
		t.Errorf("the problems are %q", found)
	}
}

// TestSetsUnderChurn mixes transfers and drops with writes, recoding, snapshots and collection. The
// volume must stay consistent, and the cached groups must agree with the records.
func TestSetsUnderChurn(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := newDataSized(t, 256<<10)
		defer e.close()
		e.open("a", "a")
		open := []ReplicaSet{e.set(1, 2), e.codedSet(code21, 1, 2, 3)}
		e.count(open[0].ID)
		file := e.create("f")
		anySet := func() cluster.ReplicaSetID { return rapid.SampledFrom(e.view.ReplicaSets()).Draw(t, "set").ID }
		for step := range 20 {
			set := rapid.SampledFrom(open).Draw(t, "open set")
			e.must("a", e.writeSlot(file, rapid.IntRange(0, 5).Draw(t, "slot"), set))
			e.finishBlobs()
			switch rapid.IntRange(0, 5).Draw(t, "action") {
			case 0:
				e.count(set.ID)
				e.transfer(TransferBlobs{From: set.ID, Limit: 200})
			case 1:
				e.must("", DropSets{Sets: []cluster.ReplicaSetID{anySet(), anySet()}})
			case 2:
				if _, err := e.apply("", TransferBlobs{From: anySet(), To: anySet(), Limit: 400}); err != nil && err != cluster.ECONFLICT {
					t.Fatal(err)
				}
			case 3:
				var b Blob
				e.view.Extents(file, 0, 600, func(x *Extent) bool {
					b, _ = e.view.Blob(x.Blob)
					return false
				})
				e.must("a", Recode{Blob: b.ID, From: b.Stored, To: e.blob("a", set, 100)})
			case 4:
				for _, s := range e.view.SetsWithGarbage() {
					c := Collected{Set: s.ID}
					e.view.Garbage(s.ID, 0, func(g Garbage) bool {
						c.Blobs = append(c.Blobs, g.Blob)
						return true
					})
					e.must("", c)
				}
			case 5:
				e.snapshot(fmt.Sprint("s", step))
			}
			for _, g := range e.view.SetGroups() {
				for _, id := range g.IDs {
					if g.Used != e.view.HasBlobs(id) {
						t.Fatalf("set %d is in the group %+v", id, g)
					}
				}
			}
		}
		e.check()
	})
}

// TestKeySum checks that a member's sum covers the blobs of its open and closed sets, and their delete queues.
func TestKeySum(t *testing.T) {
	w, file, _ := closedWorld(t)
	overwrite := w.writeSlot(file, 0, w.set)
	want := idsum.Hash(uint64(overwrite.Blobs[0].ID))
	w.view.Extents(file, 0, cluster.MaxFileSize, func(e *Extent) bool {
		want += idsum.Hash(uint64(e.Blob))
		return true
	})
	w.must("a", overwrite)
	if got, known := w.view.KeySum(w.set.Members[0]); !known || got != want {
		t.Errorf("got %x, %v, want %x", got, known, want)
	}
	uncounted := w.dataEnv.set(w.set.Members...)
	w.must("a", w.writeSlot(file, 1, uncounted))
	if _, known := w.view.KeySum(w.set.Members[0]); known {
		t.Error("the sum is known although a set is not counted")
	}
}
