package migrate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func (s *site) writeMany(dir string, n int) {
	check(os.MkdirAll(s.path(dir), 0o755))
	for i := range n {
		check(os.Symlink("x", s.path(fmt.Sprint(dir, "/", i))))
	}
}

// dryRun returns the findings of a dry run in order, as "KIND PATH". It must commit nothing.
func (s *site) dryRun(o Options) (findings []string, p Preview) {
	s.t.Helper()
	before := s.Index()
	m := Migrator{Volume: s, Open: s.open, Net: s.net()}
	p = must(m.DryRun(s.t.Context(), s.spec(o), false, func(name string, f Finding) { findings = append(findings, string(f.Kind)+" "+name) }))
	if s.Index() != before {
		s.t.Error("a dry run has changed the volume")
	}
	slices.Sort(findings)
	return findings, p
}

// TestListedNamesAreNotLookedUp checks that a pass neither asks about a listed name nor deletes it,
// even if the source cannot examine that name.
func TestListedNamesAreNotLookedUp(t *testing.T) {
	s := newSite(t)
	n := testtier.Pick(20, 20_000)
	s.writeMany("dir", n)
	s.migrate(Options{})
	var lookups atomic.Int64
	s.before = func(op string, name source.Name) error {
		if op == "lookup" {
			lookups.Add(1)
		}
		return nil
	}
	s.broken = "7"
	s.migrate(withDelete, "changed dir/7")
	if got := len(s.names()); got != n+2 || lookups.Load() != 0 {
		t.Errorf("%d of %d entries are left after %d lookups", got, n+2, lookups.Load())
	}
}

// TestDryRunListsWhatAPassDoes compares a dry run with the pass that follows it.
func TestDryRunListsWhatAPassDoes(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"same", "written", "gone/a/f", "shared/f", "to-file/f"} {
		s.write(name, 10)
	}
	root := s.root
	s.root = 0
	if got, _ := s.dryRun(withDelete); len(got) != 5 {
		t.Errorf("without a destination, the findings are %q", got)
	}
	s.root = root
	s.migrate(Options{})
	s.create(s.copyOf("shared").Ino, "client", cluster.TypeRegular)
	check(errors.Join(os.RemoveAll(s.path("gone")), os.RemoveAll(s.path("shared")), os.RemoveAll(s.path("to-file"))))
	for _, name := range []string{"written", "new/f", "to-file"} {
		s.write(name, 10)
	}
	got, p := s.dryRun(withDelete)
	want := []string{
		"conflict shared/client", "copy new/f", "copy to-file", "copy written",
		"delete gone", "delete gone/a", "delete gone/a/f", "delete shared/f", "delete to-file", "delete to-file/f",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the findings are %q, want %q", got, want)
	}
	if x := s.migrate(withDelete, "conflict shared/client"); x.Work != p.Work || x.Totals != p.Totals {
		t.Errorf("the pass has the counts %+v, and the dry run %+v", x.Cursor, p)
	}
	s.expectNames("new", "new/f", "same", "shared", "shared/client", "to-file", "written")
}

func (s *site) changeGuard(change volume.GuardChange) {
	job := safety.Stop{JobKey: jobKey(s.root), DeletionGuard: s.View().DeletionGuard(jobKey(s.root))}
	if change == volume.GuardConfirm {
		check(safety.Confirm(s.t.Context(), s, job))
	} else {
		check(safety.Change(s.t.Context(), s, job.JobKey, "", change))
	}
}

// waitingAttempt begins a pass that must wait with some deletions, and make none. It returns a function
// that waits for the end of the attempt. It needs a fake clock.
func (s *site) waitingAttempt(deletions uint64) (end func() Migration) {
	s.t.Helper()
	check(s.begin(withDelete, false))
	done := make(chan Migration, 1)
	go func() { done <- s.attempt() }()
	time.Sleep(time.Minute)
	synctest.Wait()
	if x, _ := Find(s.View(), s.root); !x.Active() || x.Waiting != deletions || x.Removed != 0 {
		s.t.Errorf("the pass is %+v, want %d waiting deletions", x.Cursor, deletions)
	}
	return func() Migration { return <-done }
}

// TestBrakeHoldsAPass deletes most of a source and adds more than that. Until it is confirmed, the pass
// must delete nothing. Then it must keep a name that has come back, and the next must be held again.
func TestBrakeHoldsAPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = safety.BrakeFloor + 1
		s := newSite(t)
		s.writeMany("first", many)
		s.write("kept/back", 1)
		s.migrate(Options{})
		check(errors.Join(os.RemoveAll(s.path("first")), os.Remove(s.path("kept/back"))))
		s.writeMany("second", 2*many)
		if _, p := s.dryRun(withDelete); !p.Held {
			t.Errorf("the dry run is %+v", p)
		}
		end := s.waitingAttempt(many + 2)
		if !s.View().DeletionGuard(jobKey(s.root)).IsHeld() || s.copyOf("first/0").Ino == 0 {
			t.Error("the pass is not held")
		}
		s.write("kept/back", 1)
		s.changeGuard(volume.GuardConfirm)
		if x := end(); x.Phase != Done || x.Removed != many+1 || s.copyOf("kept/back").Ino == 0 {
			t.Errorf("after a confirmation, the pass is %+v: %q", x.Cursor, x.Job.Error)
		}

		check(os.RemoveAll(s.path("second")))
		end = s.waitingAttempt(2*many + 1)
		must(Cancel(t.Context(), s, s.root))
		if s.View().DeletionGuard(jobKey(s.root)).IsHeld() {
			t.Error("a cancelled pass is still held")
		}
		s.changeGuard(volume.GuardConfirm)
		end()
		if s.copyOf("second/0").Ino == 0 {
			t.Error("a cancelled pass has deleted")
		}
	})
}

// TestPauseHoldsOnlyDeletions checks that a paused migration copies, and deletes once it is resumed.
func TestPauseHoldsOnlyDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.write("dir/gone", 1)
		s.migrate(Options{})
		s.changeGuard(volume.GuardPause)
		check(os.Remove(s.path("dir/gone")))
		s.write("dir/new", 1)
		end := s.waitingAttempt(1)
		s.expectNames("dir", "dir/gone", "dir/new")
		s.changeGuard(volume.GuardResume)
		end()
		s.expectEqual()
	})
}

// TestDeletionsGoToTheTrash restores a deleted file, which later passes must then keep.
func TestDeletionsGoToTheTrash(t *testing.T) {
	s := newSite(t)
	s.settings.Trash = time.Hour
	s.write("dir/kept", 1)
	s.write("gone", 1)
	s.migrate(Options{})
	check(os.Remove(s.path("gone")))
	s.migrate(withDelete)
	s.expectEqual()
	bin := s.View().Removals()[0].Ino
	s.do(volume.RestoreEntries{Bin: bin, From: bin, To: s.root, Entries: []volume.RestoredEntry{{Name: "gone", As: "gone"}}})
	s.migrate(withDelete, "conflict gone")
	s.expectNames("dir", "dir/kept", "gone")
}

// TestReplacedFilesGoToTheTrash changes a small and a large file in the source, and makes a directory of a third.
// The copy must be exact, and the trash must have each old version under its path.
func TestReplacedFilesGoToTheTrash(t *testing.T) {
	s := newSite(t)
	s.settings.Trash = time.Hour
	sizes := map[string]int{"dir/small": 1, "dir/large": large, "kind": 1}
	for name, size := range sizes {
		s.write(name, size)
	}
	s.migrate(Options{})
	old := map[string]cluster.Ino{}
	for name := range sizes {
		old[name] = s.View().InodeBelow(s.root, name)
	}
	s.write("dir/small", 2)
	s.write("dir/large", large+1)
	check(os.Remove(s.path("kind")))
	s.write("kind/file", 1)
	s.migrate(Options{})
	s.expectEqual()
	bins := s.View().Removals()
	if len(bins) != 1 {
		t.Fatalf("the trash has %+v", bins)
	}
	for name, ino := range old {
		if got := s.View().InodeBelow(bins[0].Ino, name); got != ino {
			t.Errorf("the trash has inode %d for %s, want %d", got, name, ino)
		}
	}
	if size, _ := s.View().RemovalSize(bins[0].Ino); size.Inodes != uint64(len(old)) {
		t.Errorf("the trash has %+v", size)
	}
}

// TestGoldenDeletions decodes and encodes the fields that concern deletions.
func TestGoldenDeletions(t *testing.T) {
	lines := bytes.Split(must(os.ReadFile("../../../../../testdata/golden/v7/migrate-delete.jsonl")), []byte("\n"))
	for i, value := range []any{new(Spec), new(Cursor)} {
		check(json.Unmarshal(lines[i], value))
		if got := must(json.Marshal(value)); !bytes.Equal(got, lines[i]) {
			t.Errorf("line %d is now %s", i+1, got)
		}
	}
}
