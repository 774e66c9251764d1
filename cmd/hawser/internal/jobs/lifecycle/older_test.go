package lifecycle

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/rollback"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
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

// laterChanges are what can happen to the older version of a/f before the rule meets it, with the file's data afterwards.
var laterChanges = map[string]struct {
	apply func(*fixture)
	data  string
}{
	"none":  {func(*fixture) {}, "1"},
	"chmod": {func(f *fixture) { f.setAttr("a/f", cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o444}) }, "1"},
	"touch": {func(f *fixture) { f.setAttr("a/f", cluster.SetAttr{Mask: cluster.SetMtimeNow}) }, "1"},
	"edit":  {func(f *fixture) { f.write("a/f=4") }, "4"},
}

func (f *fixture) setAttr(name string, attr cluster.SetAttr) {
	f.Helper()
	f.must(volume.SetAttr{Ino: f.ino(name), Attr: attr})
}

// deleteAll lets the rule delete every entry, for which each needs a copy.
func (f *fixture) deleteAll() {
	f.Helper()
	f.sleep(time.Hour)
	f.spec.DeleteAfter = time.Minute
	f.check(Set(f.Context(), f, f.spec))
	f.run("")
}

// recover skips writer ids and log indexes, as a recovery with this gap does.
func (f *fixture) recover(gap cluster.WriterID) {
	f.Helper()
	f.Skip(uint64(gap) << 20)
	f.must(&fsm.SkipWriters{Next: fsm.NextWriter(f.View().Reader) + gap})
	f.must(&fsm.OpenWriter{Node: "n2", Nonce: uint64(gap)})
}

// TestRecoveredFileKeepsNewerCopy continues from a replica that has missed a change of a file and its copy. Whatever
// happens to the older file, the rule must copy it under another name. A copy made after the recovery still follows edits.
func TestRecoveredFileKeepsNewerCopy(t *testing.T) {
	for name, change := range laterChanges {
		t.Run(name, func(t *testing.T) {
			lost, survivor := newCopyingFixture(t), newCopyingFixture(t)
			lost.writeAndCopy("a/f=2")

			survivor.bucket = lost.bucket
			survivor.recover(1 << 20)
			change.apply(survivor)
			survivor.writeAndCopy("c/f=1")
			survivor.writeAndCopy("c/f=3")
			survivor.deleteAll()
			survivor.expectBucket("a/f=2 a~/f=" + change.data + " b/f=1 c/f=3")
		})
	}
}

// TestRestoredNodesKeepNewerCopy continues from an image of all nodes, which lacks a change of a file and its copy, and
// shows no recovery. Its log then grows past the lost one. Whatever happens to the older file, the rule must copy it
// under another name, also if its record in the bucket is archived. A copy made afterwards still follows edits.
func TestRestoredNodesKeepNewerCopy(t *testing.T) {
	for name, change := range laterChanges {
		for _, read := range []error{nil, objstore.ErrArchived} {
			t.Run(fmt.Sprint(name, ",", read), func(t *testing.T) {
				lost, image := newCopyingFixture(t), newCopyingFixture(t)
				lost.writeAndCopy("a/f=2")

				image.bucket, image.now = lost.bucket, lost.now
				image.bucket.SetFault(func(r objtest.Request) error {
					if r.Op == objstore.OpRead && strings.Contains(r.Key, witnessDir) {
						return read
					}
					return nil
				})
				image.Skip(1000)
				change.apply(image)
				image.writeAndCopy("c/f=1")
				image.writeAndCopy("c/f=3")
				image.deleteAll()
				image.expectBucket("a/f=2 a~/f=" + change.data + " b/f=1 c/f=3")
			})
		}
	}
}

// TestSecondRecoveryKeepsCopyOfFirst recovers the same state twice, with gaps that are as close as they can be.
// The rule must keep the object that it wrote after the first recovery.
func TestSecondRecoveryKeepsCopyOfFirst(t *testing.T) {
	for name, change := range laterChanges {
		t.Run(name, func(t *testing.T) {
			first, second := newFixture(t, Rule{CopyTo: "r:p"}), newFixture(t, Rule{CopyTo: "r:p"})
			first.write("a/f=1")
			second.write("a/f=1")
			first.recover(1 << 20)
			first.writeAndCopy("a/f=2")

			second.bucket = first.bucket
			second.recover(1<<20 + 1)
			change.apply(second)
			second.deleteAll()
			second.expectBucket("a/f=2 a~/f=" + change.data)
		})
	}
}

// TestRecoveryKeepsUnfinishedCopy recovers from a replica that has missed a change of a file, whose object was uploaded
// but is in no manifest. The rule must neither replace that object nor free it as one of an abandoned attempt.
func TestRecoveryKeepsUnfinishedCopy(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"edited":   func(*fixture) {},
		"replaced": func(f *fixture) { f.remove(f.ino("a"), "f") },
	} {
		t.Run(name, func(t *testing.T) {
			lost, survivor := newFixture(t, Rule{CopyTo: "r:p"}), newFixture(t, Rule{CopyTo: "r:p"})
			for _, f := range []*fixture{lost, survivor} {
				f.write("a/bad=0", "a/f=1")
				f.sleep(time.Hour)
				f.failCopy()
			}
			prepare(lost)
			lost.write("a/f=2")
			lost.sleep(time.Hour)
			lost.failCopy()

			survivor.bucket = lost.bucket
			survivor.recover(1 << 20)
			survivor.writeAndCopy()
			survivor.expectBucket(".hawser-partial/a.json a/f=2 a~/bad=0 a~/f=1")
			survivor.expectLogged("keeps an unfinished copy from before a recovery", 1)
		})
	}
}

// TestRecoveryResumesUnfinishedCopy recovers from a replica that has missed nothing. The rule must finish its copy
// under the same name.
func TestRecoveryResumesUnfinishedCopy(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=0", "a/f=1")
	f.failCopy()
	f.recover(1 << 20)
	f.writeAndCopy()
	f.expectBucket("a/bad=0 a/f=1")
}

// TestResumedCopyStaysAfterRecovery resumes an unfinished copy after a recovery, which rewrites its claim. Those attempts
// fail too, and the entry is removed or replaced. The rule must still keep the objects from before the recovery.
func TestResumedCopyStaysAfterRecovery(t *testing.T) {
	for name, x := range map[string]struct {
		files []string
		want  string
	}{
		"removed":  {nil, ".hawser-partial/a.json a/f=1"},
		"replaced": {[]string{"a/g=2"}, ".hawser-partial/a.json a/f=1 a~/g=2"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=0", "a/f=1")
			f.failCopy()
			f.recover(1 << 20)
			f.failCopy()
			f.failCopy()
			f.replaceEntry(x.files...)
			f.writeAndCopy()
			f.expectBucket(x.want)
			f.expectLogged("keeps an unfinished copy from before a recovery", 1)
		})
	}
}

// TestArchivedManifestOfRecoveredVolume archives one copy from before a recovery and one from after it.
// The rule must recognize both, and delete their entries without copying them again.
func TestArchivedManifestOfRecoveredVolume(t *testing.T) {
	f := newCopyingFixture(t)
	f.recover(1 << 20)
	f.writeAndCopy("c/f=1")
	f.archiveBucket()
	f.deleteAll()
	f.expectBucket("a/f=1 b/f=1 c/f=1")
}

// TestPromotedFileKeepsNewerCopy promotes a standby that lacks the last change of a file. Its rule is older than that file,
// and its log is longer than the source's. Whatever happens to the file, the rule must keep the newer object, also if
// the source has written it after the promotion. A copy that the standby has made still follows edits.
func TestPromotedFileKeepsNewerCopy(t *testing.T) {
	for name, change := range laterChanges {
		t.Run(name, func(t *testing.T) {
			source, standby := newCopyingFixture(t), newCopyingFixture(t)
			for standby.Index() <= source.Index()+100 {
				standby.write("b/f=1")
			}
			standby.write("a/f=1")
			standby.must(volume.PutJob{Job: volume.Job{JobKey: volume.JobKey{Type: backup.TypeRestore}, State: volume.JobDone}})
			source.sleep(time.Minute)
			source.writeAndCopy("a/f=2")

			standby.bucket = source.bucket
			change.apply(standby)
			standby.writeAndCopy("c/f=1")
			standby.writeAndCopy("c/f=3")
			standby.deleteAll()
			standby.expectBucket("a/f=2 a~/f=" + change.data + " b/f=1 c/f=3")
		})
	}
}

// TestFileIDOfReleasedManifests checks the id of a file in a volume that was not restored. A rule replaces only an object
// whose manifest has that id, also if an earlier release has written it.
func TestFileIDOfReleasedManifests(t *testing.T) {
	a := cluster.Attr{Ino: 7, Btime: 9, Gen: 11}
	got := fileID(&a, restoreMark(newCopyingFixture(t).View()))
	if want := siphash.Hash(7, 9, []byte("11")) | 1; got != want {
		t.Errorf("got %d, want %d", got, want)
	}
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

// TestFileWithOldTimeKeepsNewerCopy edits a file, and sets its mtime back as `cp -p` does. If that time is
// before the rule's creation, the rule must keep the object, and copy the file under another name.
func TestFileWithOldTimeKeepsNewerCopy(t *testing.T) {
	for early, want := range []string{"a/f=2 b/f=1", "a/f=1 a~/f=2 b/f=1"} {
		f := newCopyingFixture(t)
		rule, _ := f.View().Job(f.spec.key())
		f.write("a/f=2")
		f.setAttr("a/f", cluster.SetAttr{Mask: cluster.SetMtime, Mtime: rule.Created - cluster.Time(early)})
		f.writeAndCopy()
		f.expectBucket(want)
	}
}

// TestLowerVersionKeepsNewerCopy continues from an older replica without a mark of the recovery. The file's lower
// version alone must keep the object.
func TestLowerVersionKeepsNewerCopy(t *testing.T) {
	lost, survivor := newCopyingFixture(t), newCopyingFixture(t)
	lost.writeAndCopy("a/f=2")
	survivor.bucket = lost.bucket
	survivor.deleteAll()
	survivor.expectBucket("a/f=2 a~/f=1 b/f=1")
}

// TestEachRecoveredFileIsCompared recovers an entry whose first file equals its object, and whose second
// file is older than its object. The rule must keep that object, also if an archive keeps it from being compared.
func TestEachRecoveredFileIsCompared(t *testing.T) {
	for _, c := range []struct {
		equal, newer string
		read         error
	}{{"f", "g", nil}, {"g", "f", nil}, {"f", "g", objstore.ErrArchived}} {
		lost, survivor := newCopyingFixture(t), newCopyingFixture(t)
		lost.write("a/g=1")
		survivor.write("a/g=1")
		lost.writeAndCopy("a/"+c.equal+"=1", "a/"+c.newer+"=2")
		survivor.bucket = lost.bucket
		survivor.fail(objstore.OpRead, "a/"+c.newer, c.read)
		survivor.recover(1 << 20)
		survivor.writeAndCopy()
		if got, _ := survivor.bucket.Get("p/a/" + c.newer); string(got) != "2" {
			t.Errorf("%+v: the newer object has %q", c, got)
		}
	}
}

// TestFutureTimeHidesNoOldEdit edits a file before its rule is set again, and gives it an mtime in the future.
// The new rule has not watched that edit, so it must keep the object.
func TestFutureTimeHidesNoOldEdit(t *testing.T) {
	f := newCopyingFixture(t)
	f.write("a/f=2")
	f.setAttr("a/f", cluster.SetAttr{Mask: cluster.SetMtime, Mtime: cluster.Time(f.now.Add(time.Minute).UnixNano())})
	f.restoreRules(backup.Rules{}, nil)
	f.check(Set(t.Context(), f, f.spec))
	f.writeAndCopy()
	f.expectBucket("a/f=1 a~/f=2 b/f=1")
}

// TestBadUploadOfOldFileIsReplaced resumes the copy of a file that is older than its rule. Its damaged object
// was written for the same version, so the rule must replace it.
func TestBadUploadOfOldFileIsReplaced(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=0", "a/f=1")
	f.failCopy()
	f.bucket.Set("p/a/f", []byte("x"))
	f.writeAndCopy()
	f.expectBucket("a/bad=0 a/f=1")
}
