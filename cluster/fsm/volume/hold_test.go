package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// TestFencedWriterHoldsUntilItsLimits judges files at the limits of a fenced writer's hold. The hold
// must include both limits, and count from the writer's opening if the time of its fencing is unknown.
func TestFencedWriterHoldsUntilItsLimits(t *testing.T) {
	const at = 1000
	for _, w := range []fsm.Writer{{Fenced: true, Opened: 1, FencedAt: at}, {Fenced: true, Opened: at}} {
		for _, c := range []struct {
			created, now cluster.Time
			want         bool
		}{{at + maxSkew, at + HoldTime, true}, {at + maxSkew + 1, at + HoldTime, false}, {at, at + HoldTime + 1, false}} {
			if mayHaveOpen(&w, &cluster.Attr{Btime: c.created}, c.now) != c.want {
				t.Errorf("%+v, %+v: got %v", w, c, !c.want)
			}
		}
	}
}

// TestLastCloseLeavesTheWritersHold closes the last recorded open of an unlinked file. The file must stay
// until its writer releases it too. It must then be announced, and be reaped with its locks.
func TestLastCloseLeavesTheWritersHold(t *testing.T) {
	e := newSealEnv(t)
	e.must("a", PutState{Ino: e.outside, State: openState(1, 7, ShareRead, 0)})
	e.must("a", readLock(0, 0).on(e.outside))
	e.remove("a", "outside")
	e.publishes("the close", dropOf(e.outside, 1), EventUnlocked{Ino: e.outside})
	if r := e.reap(10); r.Freed != 0 {
		t.Fatalf("reaped a file that a writer holds: %+v", r)
	}
	e.publishes("the release", ReleaseUnlinked{Inos: []cluster.Ino{e.outside}}, EventReapable{})
	e.reap(10)
	if _, locked := e.view.nextIndexed(appendLockBound, 0); locked || e.view.Denying() {
		t.Error("the lock has outlived its file")
	}
}

// TestRetiredWriterHoldsNothing removes a file, and then retires its only holder. Reap must free the file at once,
// unless that writer had already been fenced.
func TestRetiredWriterHoldsNothing(t *testing.T) {
	for _, fencedBefore := range []bool{false, true} {
		e := newSealEnv(t)
		e.remove("a", "outside")
		if fencedBefore {
			e.must("", fenceWriter(e.writers["a"].id))
		}
		e.must("", &fsm.FenceWriter{Writer: e.writers["a"].id, Retired: true})
		e.must("", Reap{Max: 10})
		e.must("", Reap{Max: 10})
		if _, stays := e.view.Inode(e.outside); stays != fencedBefore {
			t.Errorf("with fencedBefore=%t, the file stays: %t", fencedBefore, stays)
		}
	}
}

// TestUnknownWriterHoldsNothing gives the hold of a file to a writer that does not exist. Reap must free the file.
func TestUnknownWriterHoldsNothing(t *testing.T) {
	e := newSealEnv(t)
	e.remove("a", "outside")
	e.corrupt(raw{string(appendUnlinkedKey(nil, unlinkedHeld, e.outside)): codec.AppendUint32(nil, 99)})
	e.reap(10)
	if _, stays := e.view.Inode(e.outside); stays {
		t.Error("the file stays")
	}
}

// TestReapRestsWhileFilesAreHeld stores more holds of a live writer than one Reap examines. Reap must
// not ask for another step, because it has ended none.
func TestReapRestsWhileFilesAreHeld(t *testing.T) {
	e := newSealEnv(t)
	holds := raw{}
	for i := range cluster.Ino(maxLook + 1) {
		holds[string(appendUnlinkedKey(nil, unlinkedHeld, 100+i))] = codec.AppendUint32(nil, uint32(e.writers["a"].id))
	}
	e.corrupt(holds)
	r, err := DecodeReapResult(e.must("", Reap{Max: 10}))
	if err != nil || r != (ReapResult{}) {
		t.Errorf("got %+v, %v", r, err)
	}
}
