package volume

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestStrandedBlobs takes two blobs through a move. Readers must keep the former members until a
// rescue that no move can have missed, and a record must go with its blob.
func TestStrandedBlobs(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	set := ReplicaSet{Copies: 2}
	change := func(state SetState, members ...cluster.StoreID) {
		set.State, set.Members = state, members
		e.must("", PutReplicaSet{Set: set})
		set, _ = e.view.ReplicaSet(1)
	}
	change(Writable, 1, 2)
	first, second, overwritten := e.blob("a", set, 10), e.blob("a", set, 20), e.create("g")
	e.must("a", commitOf(e.create("f"), first))
	e.must("a", commitOf(overwritten, second))
	judge := func(b NewBlob, epoch uint32, fate Fate) {
		e.must("", JudgeBlobs{Verdicts: []Verdict{{Blob: b.ID, Set: set.ID, Epoch: epoch, Fate: fate}}})
	}
	expect := func(when, want string) {
		t.Helper()
		b, _ := e.view.Blob(first.ID)
		if got := fmt.Sprint(e.view.BlobMembers(&b, &set), e.view.StrandedTallies()); got != want {
			t.Fatalf("%s: got the members and tallies %s, want %s", when, got, want)
		}
		e.check()
	}

	change(ReadOnly, 1, 2)
	judge(first, set.Epoch-1, FateStranded)
	judge(first, set.Epoch, FateLost)
	expect("after outdated verdicts", "[1 2] []")
	judge(first, set.Epoch, FateStranded)
	judge(second, set.Epoch, FateStranded)
	judge(first, set.Epoch, FateRescued)
	expect("after a rescue during the move", "[1 2] [{{[1 2] false} 2 30}]")
	change(Writable, 1, 3)
	judge(first, set.Epoch-1, FateRescued)
	judge(first, set.Epoch, FateStranded)
	judge(second, set.Epoch, FateLost)
	expect("after the move", "[1 2] [{{[1 2] false} 1 10} {{[1 2] true} 1 20}]")
	e.must("", StepAudit{})
	judge(first, set.Epoch, FateRescued)
	if _, due := e.view.NextAuditStep(0, 1); !due {
		t.Error("no audit will compare the rescued blob with its class")
	}
	e.must("a", commitOf(overwritten, e.blob("a", set, 20)))
	expect("after a rescue and an overwrite", "[1 3] []")

	for _, refused := range [][]Verdict{{{Fate: FateRescued + 1}}, slices.Repeat([]Verdict{{Fate: FateLost}}, MaxVerdicts+1)} {
		if _, err := e.apply("", JudgeBlobs{Verdicts: refused}); !errors.Is(err, cluster.EINVAL) {
			t.Errorf("%d invalid verdicts: got %v", len(refused), err)
		}
	}
}

// TestStrandedBlobIsTransferred splits a set after a move has left one of its blobs behind. Readers
// must still ask the disks that the set had before the move.
func TestStrandedBlobIsTransferred(t *testing.T) {
	w, _, _ := closedWorld(t)
	var id cluster.BlobID
	w.view.SetBlobs(w.set.ID, 0, func(first cluster.BlobID) bool {
		id = first
		return false
	})
	w.changeSet(w.set.ID, ReadOnly)
	moving, _ := w.view.ReplicaSet(w.set.ID)
	w.must("", JudgeBlobs{Verdicts: []Verdict{{Blob: id, Set: moving.ID, Epoch: moving.Epoch, Fate: FateStranded}}})
	w.changeSet(w.set.ID, Writable, 7, 8)
	closed := w.transfer(TransferBlobs{From: w.set.ID, Limit: 1000}).To

	b, home, _ := w.view.Home(id)
	if home.ID != closed {
		t.Fatalf("the blob is in set %d, want %d", home.ID, closed)
	}
	if got := w.view.BlobMembers(&b, &home); !slices.Equal(got, moving.Members) {
		t.Errorf("readers ask the disks %v, want %v", got, moving.Members)
	}
	w.check()
}
