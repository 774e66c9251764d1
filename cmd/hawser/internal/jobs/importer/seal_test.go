package importer

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// expectReadOnly checks that clients can change nothing in the tree.
func (f *fixture) expectReadOnly() {
	f.t.Helper()
	f.View().Unit(f.spec.Root, func(path string, a *cluster.Attr) {
		if !f.View().Immutable(a.Ino) {
			f.t.Errorf("%q is not sealed", path)
		}
	})
	if _, err := f.apply(volume.Remove{Dir: f.spec.Root, Name: "same"}); !errors.Is(err, cluster.EROFS) {
		f.t.Errorf("removing a file: got %v, want EROFS", err)
	}
}

// TestRefreshNeverLiftsTheSeal stops a refresh after each command, and then resumes it,
// cancels it or unseals the tree.
func TestRefreshNeverLiftsTheSeal(t *testing.T) {
	before, after := []string{"same=1", "changed=1", "gone/f=1"}, []string{"same=1", "changed=2", "new/f=3"}
	f := newFixture(t)
	for _, then := range []string{"resume", "cancel", "unseal"} {
		for n, err := uint64(1), errCrash; err != nil; n += testtier.Pick[uint64](2, 1) {
			f.newRoot(fmt.Sprint(then, n), before...)
			f.refresh(before...)
			first, _ := ownSeal(f.View(), f.spec.Root)
			f.fill(after...)
			f.begin()
			f.crashAt = f.Index() + n
			if err = f.attempt(); err != nil && !errors.Is(err, errCrash) {
				t.Fatal(err)
			}
			f.crashAt = 0
			f.expectReadOnly()
			volume.Check(f.View(), func(p volume.Problem) { t.Errorf("%s at %d: %v", then, n, p) })
			switch {
			case then == "resume":
				f.finish(after...)
				if s, _ := ownSeal(f.View(), f.spec.Root); s.ID == first.ID || s.Files != 3 {
					t.Errorf("crash at %d: got %+v, want a new seal of 3 files", n, s)
				}
			case then == "cancel" && f.record().Phase != Done:
				if err := Cancel(t.Context(), f, f.spec.Root, f.sleep); err != nil {
					t.Fatal(err)
				}
				f.expectReadOnly()
				f.refresh(after...)
			case then == "unseal":
				s, _ := ownSeal(f.View(), f.spec.Root)
				f.must(volume.BeginUnseal{ID: s.ID})
				f.sleep(t.Context(), 0)
				f.must(volume.Remove{Dir: f.spec.Root, Name: "same"})
			}
		}
	}
}

func TestCancelWhileTheSealIsReopened(t *testing.T) {
	f := newFixture(t, "same=1")
	f.refresh("same=1")
	f.begin()
	first, _ := ownSeal(f.View(), f.spec.Root)
	f.must(volume.ReopenSeal{Fence: f.record().Job.Fence(), ID: first.ID})
	giveUp := func(context.Context, time.Duration) bool { return false }
	if err := Cancel(t.Context(), f, f.spec.Root, giveUp); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("an interrupted cancellation: got %v, want EAGAIN", err)
	}
	if err := Cancel(t.Context(), f, f.spec.Root, f.sleep); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		f.sleep(t.Context(), 0)
		f.expectReadOnly()
	}
	if s, _ := ownSeal(f.View(), f.spec.Root); s.State != volume.Sealed {
		t.Errorf("the seal is in state %d, want Sealed", s.State)
	}
}
