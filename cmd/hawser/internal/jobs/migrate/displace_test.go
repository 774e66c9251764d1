package migrate

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// replace deletes an entry of the source, and gives its name to another.
func (s *site) replace(name, by string) {
	check(errors.Join(os.RemoveAll(s.path(name)), os.Rename(s.path(by), s.path(name))))
}

// deletionLog returns the recorded deletions below the destination, in the order of their paths.
func (s *site) deletionLog() (paths []string) {
	for d := range safety.Log(s.View(), 0) {
		paths = append(paths, strings.TrimPrefix(d.Path, "/copy/"))
	}
	slices.Sort(paths)
	return paths
}

// TestDisplacedEntriesKeepTheirPaths replaces a directory and a file by renames. The record and the trash
// must have both under their own paths, as the dry run has said.
func TestDisplacedEntriesKeepTheirPaths(t *testing.T) {
	s := newSite(t)
	s.settings.Trash = time.Hour
	for _, name := range []string{"u/data/results", "u/data.new/other", "file", "dir/f"} {
		s.write(name, 10)
	}
	s.migrate(Options{})
	results := s.copyOf("u/data/results").Ino
	s.replace("u/data", "u/data.new")
	s.replace("file", "dir")
	want := []string{"delete file", "delete u/data", "delete u/data/results", "move file", "move u/data"}
	if got, _ := s.dryRun(withDelete); !slices.Equal(got, want) {
		t.Errorf("the dry run has found %q, want %q", got, want)
	}
	s.migrate(withDelete)
	s.expectEqual()
	if got := s.deletionLog(); !slices.Equal(got, []string{"file", "u/data", "u/data/results"}) {
		t.Errorf("the record has %q", got)
	}
	if bins := s.View().Removals(); len(bins) != 1 || s.View().InodeBelow(bins[0].Ino, "u/data/results") != results {
		t.Errorf("the trash %+v lacks the file at its path", bins)
	}
}

// TestDisplacingWaitsForTheBrake replaces a large directory. While the pass is held, both copies must stay
// as they are. Afterwards the pass must delete the old one, unless the source or a client has use for it.
func TestDisplacingWaitsForTheBrake(t *testing.T) {
	const many = safety.BrakeFloor + 1
	for name, x := range map[string]struct {
		meanwhile func(*site)
		kept      string
	}{
		"confirmed": {func(*site) {}, "data/other"},
		"cancelled": {func(s *site) { must(Cancel(s.t.Context(), s, s.root)) }, "data/0"},
		"used":      {func(s *site) { s.create(s.copyOf("data").Ino, "client", cluster.TypeRegular) }, "data/client"},
		"reverted": {func(s *site) {
			check(errors.Join(os.Rename(s.path("data"), s.path("data.new")), os.Rename(s.path("../old"), s.path("data"))))
		}, "data/0"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.writeMany("data", many)
			s.write("data.new/other", 10)
			s.migrate(Options{})
			before := s.names()[1:]
			check(os.Rename(s.path("data"), s.path("../old")))
			s.replace("data", "data.new")
			end := s.waitingAttempt(many + 1)
			s.expectNames(before...)
			x.meanwhile(s)
			s.changeGuard(volume.GuardConfirm)
			last := end()
			if s.copyOf(x.kept).Ino == 0 || name != "cancelled" && last.Phase != Done {
				t.Errorf("%s: the pass ended as %+v (%q), with the names %q", name, last.Cursor, last.Job.Error, s.names())
			}
		})
	}
}

// TestBrakeAddsDisplacedEntries replaces a directory by one that has lost entries too. Each deletion alone
// is too small for the brake, which must hold the second one.
func TestBrakeAddsDisplacedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const some = safety.BrakeFloor/2 + 1
		s := newSite(t)
		s.writeMany("data", some)
		s.write("data.new/kept", 10)
		s.migrate(Options{})
		s.writeMany("data.new/lost", some)
		s.migrate(Options{})
		check(os.RemoveAll(s.path("data.new/lost")))
		s.replace("data", "data.new")
		if _, p := s.dryRun(withDelete); !p.Held {
			t.Errorf("the dry run is %+v", p)
		}
		check(s.begin(withDelete, false))
		done := make(chan Migration, 1)
		go func() { done <- s.attempt() }()
		time.Sleep(time.Minute)
		synctest.Wait()
		if held := s.View().DeletionGuard(jobKey(s.root)).Held; held.Doomed != 2*(some+1) || s.copyOf("data/lost/0").Ino == 0 {
			t.Errorf("the brake holds %+v", held)
		}
		s.changeGuard(volume.GuardConfirm)
		<-done
		s.expectEqual()
	})
}

// TestConfirmationCoversOnlyCountedEntries replaces a large directory by one that has lost entries, which
// the pass finds only after the confirmation. It must ask again before it deletes many more than it had counted.
func TestConfirmationCoversOnlyCountedEntries(t *testing.T) {
	const many = 2 * safety.BrakeFloor
	for lost, asksAgain := range map[int]bool{safety.BrakeFloor - 1: false, safety.BrakeFloor: true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.writeMany("data", many)
			s.write("data.new/kept", 10)
			s.writeMany("data.new/lost", lost)
			s.migrate(Options{})
			check(os.RemoveAll(s.path("data.new/lost")))
			s.replace("data", "data.new")
			end := s.waitingAttempt(many + 1)
			s.changeGuard(volume.GuardConfirm)
			time.Sleep(time.Minute)
			synctest.Wait()
			if kept := s.copyOf("data/lost/0").Ino != 0; kept != asksAgain {
				t.Errorf("%d lost files: kept is %t after one confirmation", lost, kept)
			} else if kept {
				s.changeGuard(volume.GuardConfirm)
			}
			end()
			s.expectEqual()
		})
	}
}

// TestConfirmationAfterAnInterruption fails a confirmed attempt once it has deleted what it had counted. Meanwhile the source
// loses as many entries again. The next attempt must wait for another confirmation, with the sum of both.
func TestConfirmationAfterAnInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = 2 * safety.BrakeFloor
		s := newSite(t)
		s.writeMany("first", many)
		s.writeMany("second", many-safety.BrakeFloor/2)
		s.write("kept", 1)
		s.migrate(Options{})
		check(os.RemoveAll(s.path("first")))
		s.propose = func() error {
			if s.copyOf("first").Ino == 0 {
				return cluster.EIO
			}
			return nil
		}
		end := s.waitingAttempt(many + 1)
		s.changeGuard(volume.GuardConfirm)
		if x := end(); !x.Active() || x.Removed != many+1 {
			t.Fatalf("the first attempt ended as %+v (%q)", x.Cursor, x.Job.Error)
		}
		s.propose = nil
		check(os.RemoveAll(s.path("second")))
		done := make(chan Migration, 1)
		go func() { done <- s.attempt() }()
		time.Sleep(time.Minute)
		synctest.Wait()
		if held := s.View().DeletionGuard(jobKey(s.root)).Held; held.Doomed <= many+1 || s.copyOf("second/0").Ino == 0 {
			t.Errorf("the brake holds %+v", held)
		}
		s.changeGuard(volume.GuardConfirm)
		<-done
		s.expectEqual()
	})
}

// TestDisplacingResumes fails an attempt at each of its commands in turn, while it swaps two directories and
// replaces a third with its own subdirectory. The next attempt must finish, and delete only that third one.
func TestDisplacingResumes(t *testing.T) {
	for failAt, reached := int64(1), true; reached; failAt++ {
		s := newSite(t)
		for _, name := range []string{"a/f", "b/f", "c/old", "c/sub/f"} {
			s.write(name, 10)
		}
		s.migrate(Options{})
		for _, rename := range [][2]string{{"a", "t"}, {"b", "a"}, {"t", "b"}, {"c/sub", "t"}} {
			check(os.Rename(s.path(rename[0]), s.path(rename[1])))
		}
		s.replace("c", "t")
		s.propose = func() error {
			if s.commands.Load() >= failAt {
				return cluster.EIO
			}
			return nil
		}
		check(s.begin(withDelete, false))
		first := s.attempt()
		reached = first.Active()
		s.propose = nil
		if reached {
			s.attempt()
		}
		s.expectEqual()
		if got := s.deletionLog(); !slices.Equal(got, []string{"c", "c/old"}) {
			t.Errorf("after a failure of command %d, the record has %q", failAt, got)
		}
	}
}

// TestDirectoriesHiddenByEarlierRelease hides a directory as the walk of release 0.4 did. A pass without
// --delete must report it. One with it must move the copy if the source still has it, and otherwise keep it in the trash.
func TestDirectoriesHiddenByEarlierRelease(t *testing.T) {
	for _, renamed := range []bool{false, true} {
		s := newSite(t)
		s.settings.Trash = time.Hour
		s.write("data/results", 10)
		s.write("other", 10)
		x := s.migrate(Options{})
		old, results := s.copyOf("data"), s.copyOf("data/results").Ino
		aside := asideName(old.Ino)
		old.Source.Stamp = x.placeStamp(s.root, aside)
		hide := volume.Migrate{
			Fence: x.Job.SpecFence(), Dir: s.root, Notes: []volume.JobNote{placeNote(old.Source.ID, old.Ino, aside)},
			Steps: []volume.MigrationStep{{Action: volume.MigrateMove, Name: aside, Ino: old.Ino, From: "data", Source: old.Source}},
		}
		s.do(hide)
		check(os.Rename(s.path("data"), s.path("../away")))
		s.migrate(Options{}, "conflict "+aside)
		if renamed {
			check(os.Rename(s.path("../away"), s.path("archive")))
		}
		s.migrate(withDelete)
		s.expectEqual()
		found := s.copyOf("archive/results").Ino
		for _, bin := range s.View().Removals() {
			found = s.View().InodeBelow(bin.Ino, aside+"/results")
		}
		if found != results {
			t.Errorf("renamed %t: the hidden file is lost", renamed)
		}
	}
}
