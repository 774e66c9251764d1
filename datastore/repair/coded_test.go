package repair

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func (w *world) PullShard(ctx context.Context, to cluster.StoreID, b Blob, set Set, n uint8, from []cluster.StoreID) (bool, error) {
	if err := w.arrive(ctx); err != nil {
		return false, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.begin(to, b); err != nil {
		return false, err
	}
	c := w.copyOf(&set, b, int(n)-1)
	if w.copies[to][c.key()] == c {
		return false, nil
	}
	right := 0
	for i, id := range from {
		if id != 0 && w.has(id, cluster.BlobKey{Blob: b.ID, Shard: uint8(i + 1)}) {
			if right++; i == int(n)-1 {
				right = set.Code.Takes()
				w.moved++
				break
			}
		}
	}
	if right < set.Code.Takes() {
		return false, cluster.ENOBLOB
	}
	w.copies[to][c.key()] = c
	w.pulled++
	return true, nil
}

const eightStores = "1 n1\n2 n2\n3 n3\n4 n4\n5 n5\n6 n6\n7 n7\n8 n8"

// newCodedWorld has two sets of 4+2 of stores 1 to 6, with blobs, and one of
// copies.
func newCodedWorld(t *testing.T, blobs int) *world {
	w := newWorld(t, eightStores, "1: 1 2 3 4 5 6 code=4+2\n2: 5 1 2 6 3 4 code=4+2\n3: 1 2 3", blobs)
	w.codes = []cluster.Code{{K: 4, M: 2}}
	return w
}

// lose takes stores away for good.
func (w *world) lose(ids ...cluster.StoreID) {
	for _, id := range ids {
		w.store(id).Lost, w.store(id).Up = true, false
	}
}

// TestCodedMoveTakenUp: two members are lost; a leader that dies before any of its
// steps leaves nothing behind that the next one can't go on from, nor repeats what
// is done.
func TestCodedMoveTakenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const blobs = 2
		total := 0
		for die := 1; die < 500; die++ {
			w := newCodedWorld(t, blobs)
			w.steps(w.runner()) // the sets that writers go to
			w.lose(2, 5)
			w.calls, w.dieAt, w.pulled = 0, die, 0
			w.steps(w.runner())
			ended := w.calls < die
			w.dieAt = 0
			w.steps(w.runner())
			if err := w.whole(); err != nil {
				t.Fatalf("died at call %d: %v", die, err)
			}
			if w.pulled != 5*blobs || w.moved != 0 {
				t.Fatalf("died at call %d: %d blobs and shards were made, %d of these copied; want %d made", die, w.pulled, w.moved, 5*blobs)
			}
			if total++; ended {
				break
			}
		}
		if total < 35 {
			t.Errorf("only %d places to die at", total)
		}
	})
}

// TestCodedDrain: a member that is emptied is copied, not made anew; where it has a
// shard not right, that is made of the others.
func TestCodedDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCodedWorld(t, 5)
		w.steps(w.runner())
		w.store(4).Draining = true
		broken := cluster.BlobKey{Blob: cluster.MakeBlobID(1, 3), Shard: 4}
		delete(w.copies[4], broken)
		w.gone = broken.Blob
		r := w.runner()
		w.steps(r)
		w.gone = 0
		if err := w.whole(); err != nil {
			t.Fatal(err)
		}
		if w.pulled != 10 || w.moved != 9 {
			t.Errorf("%d shards were made, %d of these copied", w.pulled, w.moved)
		}
		// In the status a shard counts, not the blob.
		shard := uint64(w.set(1).copyLen(1000))
		if n := r.Status().Totals; n.Blobs != 10 || n.Bytes != 10*shard {
			t.Errorf("%+v, of shards of %d bytes", n, shard)
		}
	})
}

// TestCodedOnce: two leaders that both think they lead exchange different members of
// a set; one of them makes the change.
func TestCodedOnce(t *testing.T) {
	w := newCodedWorld(t, 5)
	w.lose(2, 5)
	m := mover{volume: w, stores: w, pulls: 1}
	x := Move{Set: w.sets[0], Reason: Lost, From: 2, To: 7}
	first := true
	w.onPull = func(cluster.BlobID, cluster.StoreID) {
		if !first {
			return
		}
		first = false
		w.mu.Unlock()
		y := x
		y.Set, y.From, y.To = *w.set(1), 5, 8
		if err := m.move(bg, y, &Progress{}); err != nil {
			t.Error(err)
		}
		w.commit(1, 50) // a writer goes on
		w.mu.Lock()
	}
	if err := m.move(bg, x, &Progress{}); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("the late one: %v", err)
	}
	if got := w.set(1).Members; !slices.Equal(got, []cluster.StoreID{1, 2, 3, 4, 8, 6}) {
		t.Errorf("members %v", got)
	}
	w.check()
	// Nor is one moved that is no member any more: its shard would be nobody's.
	if err := m.move(bg, Move{Set: *w.set(1), Reason: Lost, From: 5, To: 7}, &Progress{}); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("of one that is no member: %v", err)
	}
}

// TestCodedRescue: more members than the code makes up for have lost their shards of
// a blob; a store that was a member before has one still, and another member has
// one of its former place.
func TestCodedRescue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCodedWorld(t, 5)
		w.steps(w.runner())
		w.lose(2)
		key := func(shard uint8) cluster.BlobKey {
			return cluster.BlobKey{Blob: cluster.MakeBlobID(1, 3), Shard: shard}
		}
		kept := map[uint8]Copy{}
		for i, m := range []cluster.StoreID{1, 2, 3, 4} {
			kept[uint8(i+1)] = w.copies[m][key(uint8(i+1))]
			delete(w.copies[m], key(uint8(i+1)))
		}
		w.gone = key(0).Blob
		r := w.runner()
		r.cfg.Retry = time.Hour
		w.lookUntil(r, func(s Status) bool { return s.Totals.Failed > 0 })
		r.look(bg)
		r.workers.Wait()
		if w.set(1).State != ReadOnly || w.set(1).Members[1] != 2 {
			t.Fatalf("%+v, %+v", w.set(1), r.Status())
		}
		w.copies[8][key(1)] = kept[1]
		w.copies[6][key(3)] = kept[3]
		r.mu.Lock()
		clear(r.failed)
		r.mu.Unlock()
		r.cfg.Retry = time.Millisecond
		w.steps(r)
		if m := w.set(1).Members[1]; m == 2 || w.copies[m][key(2)].CRC != kept[2].CRC {
			t.Errorf("%+v: %+v", w.set(1), r.Status())
		}
	})
}

// TestCodedComesBack: a member that comes back while its set is repaired stays a
// member.
func TestCodedComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCodedWorld(t, 5)
		w.steps(w.runner())
		w.lose(3)
		w.hang = make(chan struct{})
		r := w.runner()
		w.lookUntil(r, func(s Status) bool { return len(s.Moves) > 0 })
		w.store(3).Lost, w.store(3).Up = false, true
		r.look(bg)
		r.workers.Wait()
		close(w.hang)
		w.steps(r)
		if s := w.set(1); !slices.Equal(s.Members, []cluster.StoreID{1, 2, 3, 4, 5, 6}) || s.State != Writable || w.pulled > 0 {
			t.Errorf("after the member came back: %+v, %d made", s, w.pulled)
		}
	})
}

// TestCodedMany: a store with many shards, of several places, is walked to the end.
func TestCodedMany(t *testing.T) {
	w := newCodedWorld(t, 2*page/3)
	for _, b := range w.blobs { // it was a member at other places once
		if s := w.set(b.set); !s.Code.IsZero() {
			for _, i := range []int{0, 2} {
				c := w.copyOf(s, b.Blob, i)
				c.Epoch = 0
				w.copies[7][c.key()] = c
			}
		}
	}
	m := mover{volume: w, stores: w, pulls: 1}
	x := Move{Set: w.sets[0], Reason: Drain, From: 2, To: 7}
	w.dieAt = w.calls + page/3 // in the middle
	if err := m.move(bg, x, &Progress{}); !errors.Is(err, errDied) {
		t.Fatal(err)
	}
	w.dieAt = 0
	x.Set = *w.set(1)
	if err := m.move(bg, x, &Progress{}); err != nil {
		t.Fatal(err)
	}
	w.check()
	if n := 2 * page / 3; w.pulled != n {
		t.Errorf("%d shards were copied, of %d", w.pulled, n)
	}
}

// TestCodedStale: a shard that the new member has of an earlier time is not counted
// on: it may be about to be deleted. It is put anew.
func TestCodedStale(t *testing.T) {
	w := newCodedWorld(t, 5)
	for _, c := range w.copies[2] {
		if c.Set == 1 {
			w.copies[7][c.key()] = c // of epoch 1
		}
	}
	w.lose(2)
	m := mover{volume: w, stores: w, pulls: 1}
	if err := m.move(bg, Move{Set: w.sets[0], Reason: Lost, From: 2, To: 7}, &Progress{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range w.copies[7] {
		if c.Epoch != 2 {
			t.Errorf("shard %d of blob %v is of epoch %d", c.Shard, c.ID, c.Epoch)
		}
	}
}

// TestCodedPreview: what would be evened out is shown, by what shards take.
func TestCodedPreview(t *testing.T) {
	w := newCodedWorld(t, 5)
	for i := range w.stores {
		w.stores[i].Capacity = 100_000
	}
	r := w.runner()
	w.steps(r)
	moves := r.Preview(bg)
	if len(moves) == 0 {
		t.Fatal("stores without anything are not to get anything")
	}
	for _, m := range moves {
		if m.Set.Code.IsZero() {
			continue
		}
		if want := 5 * uint64(m.Set.copyLen(1004)); m.Reason != Balance || m.Set.Bytes != want || !m.Set.has(m.From) || m.Set.has(m.To) {
			t.Errorf("%+v, want shards of %d bytes", m, want)
		}
	}
}
