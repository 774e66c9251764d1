package backup

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func TestRemovedTreesAreRestored(t *testing.T) {
	s := newSource(t)
	file := s.file("removed", 10)
	s.do(volume.RemoveTree{Dir: root, Name: "removed", Ino: file, Path: "/removed", Due: math.MaxInt64})
	s.backUp()
	d := s.restored(0)
	d.do(volume.UndoRemoval{Ino: file, Dir: root, Name: "back"})
	if e, _ := d.View().Lookup(root, "back"); e.Ino != file {
		t.Errorf("the undo has restored %+v", e)
	}
}

// TestBinsOfAnEarlierReleaseDoNotExpire restores a backup without settings as a part of a cluster. If its trash has
// automatic deletions, the cluster's deletions must be paused before the volume becomes writable.
func TestBinsOfAnEarlierReleaseDoNotExpire(t *testing.T) {
	for _, hasBin := range []bool{false, true} {
		s := newSource(t)
		s.do(volume.RemoveTree{Dir: root, Name: "removed", Ino: s.file("removed", 10), Path: "/removed", Due: math.MaxInt64})
		if hasBin {
			key := volume.JobKey{Type: "migrate", Name: "1"}
			s.do(volume.PutJob{Job: volume.Job{JobKey: key, State: volume.JobActive}})
			job, _ := s.View().Job(key)
			s.do(volume.DeleteEntries{
				Fence: job.SpecFence(), Cause: volume.CauseMigration, Root: root, Trash: 1,
				Overwrite: true,
				Entries:   []volume.DoomedEntry{{Path: "deleted", Ino: s.file("deleted", 10)}},
			})
		}
		s.backUpWithoutSettings()
		alone := s.mirror(Options{})
		host := alone.newHost(1)
		alone.finish(TypeRestore)
		if host.paused {
			t.Error("the restore of a single volume has paused the cluster's deletions")
		}
		d := s.second()
		h := d.newHost(1)
		d.restoreWith(0, takeOver)
		d.applied = func(fsm.Body) {
			if _, isMirror := d.View().Mirror(); !isMirror && h.paused != hasBin {
				t.Errorf("the volume is writable, has a bin: %t, and the deletions are paused: %t", hasBin, h.paused)
			}
		}
		d.finish(TypeRestore)
	}
}
