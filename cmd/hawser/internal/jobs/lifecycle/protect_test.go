package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/internal/wait"
)

func (f *fixture) symlink(name, target string) {
	f.must(volume.Create{Dir: f.dir, Name: name, Type: cluster.TypeSymlink, Target: target, Gen: 1})
}

func TestLinkProtectsItsTarget(t *testing.T) {
	for target, want := range map[string]string{
		"a": "a best c", "./a/": "a best c", "a/f": "a best c", "../run/a": "a best c", "/mnt/nfs/run/a": "a best c",
		"../other/a": "best c", "c": "best c", ".": "best c",
	} {
		f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
		f.symlink("best", target)
		f.run(want)
		f.remove(f.dir, "best")
		f.run("c")
	}
}

func TestLinkCreatedDuringDeletion(t *testing.T) {
	for _, others := range []int{0, smallDirectory} {
		f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
		for i := range others {
			f.write(fmt.Sprint(".", i))
		}
		f.once(volume.KindDetachUnit, func(fsm.Body) { f.symlink("best", "a") })
		f.check(f.attempt())
		if _, ok := f.View().Lookup(f.dir, "a"); !ok {
			t.Errorf("with %d other entries, the link's target was deleted", others)
		}
	}
}

func TestPreviewKeepsLinkedEntry(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.symlink("best", "a")
	entries, err := f.worker().Preview(t.Context(), f.spec)
	if err != nil || len(entries) != 2 || entries[1].Delete || !strings.Contains(entries[1].Reason, `"best"`) {
		t.Errorf("got %+v, %v, want a kept because of the link", entries, err)
	}
}

func TestLinkRetargetedDuringDeletion(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	for i := range smallDirectory {
		f.write(fmt.Sprint(".", i))
	}
	f.symlink("best", "b")
	f.once(volume.KindDetachUnit, func(fsm.Body) {
		f.remove(f.dir, "best")
		f.symlink("best", "a")
	})
	f.check(f.attempt())
	if _, ok := f.View().Lookup(f.dir, "a"); !ok {
		t.Error("the link's new target was deleted")
	}
}

func TestDirectorySealedDuringScan(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/f=1")
	w := f.worker()
	w.Dirty = func(context.Context) (map[cluster.Ino]bool, error) {
		f.must(volume.BeginSeal{Dir: f.dir, Path: "/run"}) // it has yet to mark the entries
		return nil, nil
	}
	if entries, err := w.Preview(t.Context(), f.spec); err != nil || len(entries) != 1 || !entries[0].Skip {
		t.Errorf("got %+v, %v, want the entry skipped", entries, err)
	}
}

func TestExtractedEntryOutlivesTheRecordOfItsRestore(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
	j, err := f.PutJob(t.Context(), volume.Job{
		Type: backup.TypeExtract, Name: "/main/run/a", State: volume.JobDone,
		Cursor: fmt.Appendf(nil, `{"staging":{"copy":%d}}`, f.ino("a")),
	})
	f.check(err)
	f.run("a c")
	f.must(volume.DeleteJob{JobKey: j.JobKey, ID: j.ID})
	f.run("a c")
}

func TestRestoredEntryStays(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
	a := f.ino("a")
	b, _ := f.View().Inode(f.ino("b/f"))
	f.must(volume.CreateSnapshot{Name: "s"})
	f.run("c")

	f.must(volume.BeginRestore{Snapshot: 1, Source: a, Dir: f.dir, Name: "a.restored"})
	f.must(volume.StepRestore{ID: f.Index()})
	f.write("b/f=1") // as cp -a would
	f.must(volume.SetAttr{Ino: f.ino("b/f"), Attr: cluster.SetAttr{Mask: cluster.SetMtime, Mtime: b.Mtime}})
	f.write("a/f=2", "d/f=1") // a new entry with an old name is not a restored one
	f.sleep(time.Hour)
	f.run("a.restored b d")
	f.run("a.restored b d")
	if n := strings.Count(f.log.String(), "an entry was restored"); n != 2 {
		t.Errorf("got %d events, want 2: %s", n, &f.log)
	}
}

func TestUnfinishedImportIsSkipped(t *testing.T) {
	for root, want := range map[string]string{"a": "a", "a/d": "a", ".": "a b"} {
		f := newFixture(t, Rule{DeleteAfter: time.Minute}, "a/d/labels=1", "b=1")
		spec := importer.Spec{Remote: 1, Root: f.ino(root), Pass: 1}
		_, err := f.PutJob(t.Context(), volume.Job{
			Type: importer.JobType, Name: fmt.Sprint(uint64(spec.Root)), State: volume.JobDone,
			Spec: fmt.Appendf(nil, `{"remote":1,"root":%d,"pass":1}`, spec.Root), Cursor: []byte(`{"phase":"done"}`),
		})
		f.check(err)
		f.check(importer.Begin(t.Context(), f, spec, true))
		f.run(want)
		f.check(importer.Cancel(t.Context(), f, spec.Root, wait.Sleep))
		f.run(want)
	}
}

func TestFailedMoveStopsOnlyItsEntry(t *testing.T) {
	f := newFixture(t, Rule{Code: "2+1"}, "a=1", "b=1")
	f.before = func(c fsm.Body) error {
		if move, ok := c.(volume.ConvertUnit); ok && move.Name == "a" {
			return cluster.ENOSPC
		}
		return nil
	}
	f.expectFailure(`"a"`)
	if _, ok := f.View().Conversion(f.ino("b")); !ok {
		t.Error("the second entry was not moved")
	}
}

// TestMoveWaitsForRecords refuses a move while a conversion runs. Lack of room must only make the rule try again soon.
func TestMoveWaitsForRecords(t *testing.T) {
	f := newFixture(t, Rule{Code: "2+1"}, "a=1", "b=1")
	refusal := cluster.ENOSPC
	f.before = func(c fsm.Body) error {
		if move, ok := c.(volume.ConvertUnit); ok && move.Name == "b" {
			return refusal
		}
		return nil
	}
	f.run("a b")
	if j, _ := f.View().Job(f.spec.key()); timeOf(j.Due).Sub(f.now) > minInterval {
		t.Errorf("the next pass is in %v", timeOf(j.Due).Sub(f.now))
	}
	refusal = cluster.EIO
	f.expectFailure(`"b"`)
}

func TestRulesDoNotFightOverLinkedFile(t *testing.T) {
	f := newFixture(t, Rule{Code: "2+1"}, "a=1", "b=1", ".other/keep=1")
	f.must(volume.Link{Dir: f.ino(".other"), Name: "a", Ino: f.ino("a")})
	f.check(Set(t.Context(), f, Spec{Dir: "/run/.other", Match: "*", Code: "4+2"}))
	for _, name := range []string{"a", "b"} {
		f.must(volume.SetClass{Ino: f.ino(name), Class: cluster.Class{Copies: 1, Code: cluster.Code{K: 4, M: 2}}})
	}
	f.sleep(time.Hour)
	f.check(f.attempt())
	if all := f.View().Conversions(); len(all) != 1 || all[0].Dir != f.ino("b") {
		t.Errorf("got %+v, want a conversion of b only", all)
	}
}

func TestEntriesOfRestoredDirectoryStay(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute}, "a/f=1", "b=1")
	f.must(volume.CreateSnapshot{Name: "s"})
	f.rename(cluster.RootIno, "run", "old")
	f.must(volume.BeginRestore{Snapshot: 1, Source: f.dir, Dir: cluster.RootIno, Name: "run"})
	f.must(volume.StepRestore{ID: f.Index()})
	f.dir = f.create(cluster.RootIno, "run", cluster.TypeDirectory)
	f.write("c/f=1")
	f.sleep(time.Hour)
	f.run("a b")
}

// TestLinkOutOfDirectory checks that a relative link which leaves its directory protects no entry there.
func TestLinkOutOfDirectory(t *testing.T) {
	if got := linkedEntries("/main/run", "../other/a"); got != nil {
		t.Errorf("got %q", got)
	}
}

// directory returns a directory below /run, as a scan of a rule for that directory would see it.
func (f *fixture) directory(name string) *directory {
	attr, _ := f.View().Inode(f.ino(name))
	return &directory{path: path.Join("/run", name), attr: attr}
}

// TestWhenLinksAreReadAgain replaces an entry of the largest small directory with a link, which must be noticed although
// the number of entries is the same. A larger directory must not be listed again until it changes, and a failure is returned.
func TestWhenLinksAreReadAgain(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, numbered("%d", smallDirectory)...)
	p, u := f.newPass(), &unit{dir: f.directory("."), ref: volume.UnitRef{Name: "1"}}
	_, err := p.list(t.Context(), u.dir)
	f.check(err)
	var cost int
	var failure error
	p.Wait = func(_ context.Context, inodes int) (err error) {
		cost += inodes
		err, failure = failure, nil
		return err
	}
	expect := func(what string, wantListed bool, wantErr error) {
		t.Helper()
		cost = 0
		linked, err := p.isLinked(t.Context(), u)
		if listed := cost >= smallDirectory; !linked || listed != wantListed || !errors.Is(err, wantErr) {
			t.Errorf("%s: got %v, %v after reading %d inodes", what, linked, err, cost)
		}
	}
	f.remove(f.dir, "0")
	f.symlink("best", "1")
	expect("a small directory", true, nil)
	f.write("more")
	failure = cluster.EIO
	expect("a failure", false, cluster.EIO)
	expect("another entry", true, nil)
	expect("no change", false, nil)
}

// writeDated writes files, given as PATH=DATA, that all have the same modification time.
func (f *fixture) writeDated(files ...string) {
	f.write(files...)
	for _, file := range files {
		name, _, _ := strings.Cut(file, "=")
		f.must(volume.SetAttr{Ino: f.ino(name), Attr: cluster.SetAttr{Mask: cluster.SetMtime, Mtime: cluster.Time(time.Hour)}})
	}
	f.sleep(time.Hour)
}

// TestDeletedEntryIsRecognized brings back deleted entries with their modification times. An entry must stay only if it has
// its old size and directory. The rule recognizes it, and so does a new rule, by the volume's record.
func TestDeletedEntryIsRecognized(t *testing.T) {
	for _, newRule := range []bool{false, true} {
		f := newFixture(t, Rule{DeleteAfter: time.Minute})
		f.writeDated("a=1", "b=1")
		f.run("")
		if newRule {
			f.removeRule()
			f.check(Set(t.Context(), f, f.spec))
		}
		f.writeDated("a=1", "b=22")
		f.run("a")

		f.dir, f.spec.Dir = f.create(cluster.RootIno, "other", cluster.TypeDirectory), "/other"
		f.check(Set(t.Context(), f, f.spec))
		f.writeDated("a=1")
		f.run("")
	}
}

// putJob stores a job record whose Spec and Cursor are JSON.
func (f *fixture) putJob(key volume.JobKey, state volume.JobState, spec, cursor string) {
	f.Helper()
	_, err := f.PutJob(f.Context(), volume.Job{JobKey: key, State: state, Spec: []byte(spec), Cursor: []byte(cursor)})
	f.check(err)
}

// TestVanishedExtraction checks that an extraction whose root has been deleted does not count as a restore.
func TestVanishedExtraction(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.putJob(volume.JobKey{Type: backup.TypeExtract, Name: "/main/run/a"}, volume.JobDone, "", `{"staging":{"copy":4711}}`)
	if times := recentRestores(f.View()); len(times) != 0 {
		t.Errorf("got %v", times)
	}
}

// TestRestoredWithAncestor checks that a unit belongs to a restored tree only if the root of that tree is above it,
// and the unit was modified before the restore but not created before it.
func TestRestoredWithAncestor(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "x/y/z/f=1", "sibling/f=1")
	p, d := f.newPass(), f.directory("x/y")
	for root, above := range map[cluster.Ino]bool{d.attr.Ino: true, f.ino("x"): true, cluster.RootIno: true, f.ino("sibling"): false} {
		a, _ := f.View().Inode(root)
		p.restores = map[cluster.Time]bool{a.Btime: true}
		for _, x := range []struct {
			modified, born cluster.Time // since the restore
			want           bool
		}{{-1, 1, true}, {-1, 0, true}, {0, 1, false}, {-2, -1, false}, {-1e9, 1e9, true}} {
			u := &unit{dir: d, ref: volume.UnitRef{Mtime: a.Btime + x.modified}, born: a.Btime + x.born, changed: a.Btime + 2e9}
			if got := p.restoredWithParent(u); got != (above && x.want) {
				t.Errorf("the root %d and the unit %+v: got %v", root, x, got)
			}
		}
	}
}

// TestInside checks that a directory is inside itself and each of its ancestors, and inside no other directory.
func TestInside(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "x/y/z/f=1", "sibling/f=1")
	p, d := f.newPass(), f.directory("x/y")
	for root, want := range map[cluster.Ino]bool{
		d.attr.Ino: true, f.ino("x"): true, cluster.RootIno: true, f.ino("x/y/z"): false, f.ino("sibling"): false,
	} {
		if got := p.inside(d, map[cluster.Ino]bool{root: true}); got != want {
			t.Errorf("the root %d: got %v", root, got)
		}
	}
}

// TestWhichImportsAreUnfinished checks that a running import counts until it has sealed its dataset, and a migration while it runs.
func TestWhichImportsAreUnfinished(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	want := map[cluster.Ino]bool{}
	for phase, unfinished := range map[importer.Phase]bool{
		importer.Listing: true, importer.Pruning: true, importer.Sealing: true, importer.Verifying: false, importer.Copying: false,
	} {
		root := f.ino(string(phase))
		spec, cursor := fmt.Sprintf(`{"remote":1,"root":%d,"pass":1}`, root), fmt.Sprintf(`{"phase":%q}`, phase)
		f.putJob(durable.DirKey(importer.JobType, root), volume.JobActive, spec, cursor)
		if unfinished {
			want[root] = true
		}
	}
	for name, state := range map[string]volume.JobState{"migrating": volume.JobActive, "migrated": volume.JobDone} {
		root := f.ino(name)
		f.putJob(durable.DirKey(migrate.JobType, root), state, fmt.Sprintf(`{"root":%d}`, root), "{}")
	}
	want[f.ino("migrating")] = true
	if got := unfinishedImports(f.View()); !maps.Equal(got, want) {
		t.Errorf("got the roots %v, want %v", got, want)
	}
}
