package lifecycle

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/rollback"
)

// newCopyingFixture returns a fixture whose files a/f and b/f are newer than its rule, and have been copied.
// The files of any two such fixtures have the same identities.
func newCopyingFixture(t *testing.T) *fixture {
	f := newFixture(t, Rule{CopyTo: "r:p"})
	f.writeAndCopy("a/f=1", "b/f=1")
	return f
}

// writeAndCopy writes files, and runs the rule once they have settled.
func (f *fixture) writeAndCopy(files ...string) {
	f.Helper()
	f.write(files...)
	f.sleep(time.Hour)
	f.check(f.attempt())
}

// TestRecoveredFileKeepsNewerCopy continues from a replica that has missed a change of a file and its copy. When the
// entry is due, the rule must copy the older file under another name. It must still update the copy of an edited file.
func TestRecoveredFileKeepsNewerCopy(t *testing.T) {
	lost, survivor := newCopyingFixture(t), newCopyingFixture(t)
	lost.writeAndCopy("a/f=2")

	survivor.bucket = lost.bucket
	survivor.writeAndCopy("b/f=3")
	survivor.spec.DeleteAfter = time.Minute
	survivor.check(Set(t.Context(), survivor, survivor.spec))
	survivor.run("")
	survivor.expectBucket("a/f=2 a~/f=1 b/f=3")
}

// TestPromotedFileKeepsNewerCopy promotes a standby that lacks the last change of a file. Its rule is older than that
// file, and its log is longer than the source's. The rule must keep the newer object, also after a chmod, and still follow edits.
func TestPromotedFileKeepsNewerCopy(t *testing.T) {
	source, standby := newCopyingFixture(t), newCopyingFixture(t)
	source.writeAndCopy("a/f=2")
	for standby.Index() <= source.Index() {
		standby.write("b/f=1")
	}
	standby.write("a/f=1")
	standby.must(volume.PutJob{Job: volume.Job{JobKey: volume.JobKey{Type: backup.TypeRestore}, State: volume.JobDone}})

	standby.bucket = source.bucket
	standby.writeAndCopy("b/f=3")
	standby.expectBucket("a/f=2 a~/f=1 b/f=3")

	standby.must(volume.SetAttr{Ino: standby.ino("a/f"), Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o444}})
	standby.writeAndCopy()
	standby.spec.DeleteAfter = time.Minute
	standby.check(Set(t.Context(), standby, standby.spec))
	standby.run("")
	standby.expectBucket("a/f=2 a~/f=1 b/f=3")
}

// A rollbackVolume lets a rollback work on a fixture.
type rollbackVolume struct{ *fixture }

func (rollbackVolume) Sync(context.Context) error { return nil }

func (v rollbackVolume) CreateSnapshot(_ context.Context, name string) (volume.SnapshotID, error) {
	body, err := v.apply(volume.CreateSnapshot{Name: name})
	id, _ := volume.DecodeID(body)
	return volume.SnapshotID(id), err
}

// propose executes a command of the fixture's writer.
func (v rollbackVolume) propose(_ context.Context, c fsm.Body) ([]byte, error) {
	return v.Apply(c, func(uint64) fsm.Envelope {
		v.seq++
		return fsm.Envelope{Time: cluster.Time(v.now.UnixNano()), Writer: 1, Seq: v.seq}
	})
}

// TestRolledBackFileKeepsNewerCopy rolls a directory back to a snapshot from before the last change of a file.
// The rule must keep the newer object, and copy the older file under another name.
func TestRolledBackFileKeepsNewerCopy(t *testing.T) {
	f := newCopyingFixture(t)
	v := rollbackVolume{f}
	snapshot, err := v.CreateSnapshot(t.Context(), "old")
	f.check(err)
	f.writeAndCopy("a/f=2")

	w := rollback.Worker{Volume: v, Propose: v.propose, Dirty: f.worker().Dirty, Report: func(rollback.Progress) {}}
	_, _, err = w.Run(t.Context(), rollback.Target{Dir: f.dir, Path: "/run", Snapshot: snapshot, Source: f.dir})
	f.check(err)
	f.writeAndCopy()
	f.expectBucket("a/f=2 a~/f=1 b/f=1")
}
