package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

func numbered(prefix string, n int) (objects []string) {
	for i := range n {
		objects = append(objects, fmt.Sprint(prefix, i, "=1"))
	}
	return objects
}

// attemptUntilPauseCheck runs the import, and interrupts it once it has asked whether it may delete.
func (f *fixture) attemptUntilPauseCheck(paused bool) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel()
	f.paused = func() bool {
		cancel()
		return paused
	}
	if err := f.attemptUntil(ctx); !errors.Is(err, context.Canceled) {
		f.t.Fatalf("got %v, want an interrupted import", err)
	}
	f.paused = nil
}

func (f *fixture) wantHeld(files, doomed int) {
	f.t.Helper()
	f.attemptUntilPauseCheck(false)
	x := f.record()
	if got, waiting := len(f.tree(f.spec.Root, "")), x.Waiting(f.View()); got != files || int(waiting) != doomed {
		f.t.Fatalf("the tree has %d files and %d deletions wait, want %d and %d", got, waiting, files, doomed)
	}
}

func (f *fixture) confirm() {
	f.t.Helper()
	if err := safety.Confirm(f.t.Context(), f, safety.Stops(f.View())[0]); err != nil {
		f.t.Fatal(err)
	}
}

// logged lists the recorded deletions, with a star for those in the trash.
func (f *fixture) logged() (list []string) {
	for d := range safety.Log(f.View(), 0) {
		if d.UndoUntil != 0 {
			d.Path += "*"
		}
		list = append(list, d.Path)
	}
	slices.Sort(list)
	return list
}

// TestBrake replaces a bucket by a larger one, whose new objects must not dilute the share.
func TestBrake(t *testing.T) {
	old, next := numbered("old", safety.BrakeFloor+1), numbered("new", 2*safety.BrakeFloor)
	for _, level := range []cluster.Level{cluster.Level11, cluster.NewestLevel} {
		f := newFixture(t, old...)
		f.level = level
		f.refresh(old...)
		f.fill(next...)
		f.begin()
		f.wantHeld(len(old)+len(next), len(old))
		f.confirm()
		f.fill("last=1")
		f.begin() // a new listing needs a new confirmation
		if g := f.View().DeletionGuard(jobKey(f.spec.Root)); g.Confirmed {
			t.Errorf("level %d: the confirmation has outlasted its pass", level)
		}
		doomed := len(old) + len(next)
		f.wantHeld(doomed+1, doomed)
		f.confirm()
		if c := f.finish("last=1"); int(c.Removed) != doomed {
			t.Errorf("level %d: got %+v", level, c)
		}
		if g := f.View().DeletionGuard(jobKey(f.spec.Root)); g.Confirmed || g.IsHeld() {
			t.Errorf("level %d: the guard is %+v after the refresh", level, g)
		}
		if level == cluster.Level11 { // its nodes would refuse the cause
			doomed = 0
		}
		if got := len(f.logged()); got != doomed {
			t.Errorf("level %d: %d deletions are recorded, want %d", level, got, doomed)
		}
	}
}

func TestPauseStopsRefresh(t *testing.T) {
	f := newFixture(t, "same=1", "gone=1")
	f.refresh("same=1", "gone=1")
	f.fill("same=1")
	f.begin()
	f.attemptUntilPauseCheck(true)
	f.expect("same=1", "gone:1")
	f.expectReadOnly()
	f.finish("same=1")
}

// TestTrashTakesOnlyWhatItCanRestore deletes an empty file, and one whose object was never copied.
func TestTrashTakesOnlyWhatItCanRestore(t *testing.T) {
	f := newFixture(t, "same=1", "d/empty", "d/uncopied=1")
	f.refresh("same=1", "d/empty:0", "d/uncopied=1")
	f.fill("same=1")
	f.spec.Copy, f.spec.Trash = true, time.Hour
	f.endsCopies = true
	f.begin()
	f.finish("same=1")
	if got, want := f.logged(), []string{"/set/d*", "/set/d/empty*", "/set/d/uncopied"}; !slices.Equal(got, want) {
		t.Errorf("the record has %q, want %q", got, want)
	}
	volume.Check(f.View(), func(p volume.Problem) { t.Error(p) })
	f.unseal()
	undo := safety.Undo{Volume: f, Bin: f.View().Removals()[0].Ino}
	if err := undo.InPlace(t.Context(), "", f.spec.Root); err != nil {
		t.Fatal(err)
	}
	f.expect("same=1", "d/empty:0")

	f.begin()
	f.finish("same=1", "d/empty:0") // the next refresh keeps what was restored
}
