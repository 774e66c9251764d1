package lifecycle

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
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
		JobKey: volume.JobKey{Type: backup.TypeExtract, Name: "/main/run/a"}, State: volume.JobDone,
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
			JobKey: volume.JobKey{Type: importer.JobType, Name: fmt.Sprint(uint64(spec.Root))}, State: volume.JobDone,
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

func TestRulesDoNotFightOverLinkedFile(t *testing.T) {
	f := newFixture(t, Rule{Code: "2+1"}, "a=1", "b=1", ".other/keep=1")
	f.must(volume.Link{Dir: f.ino(".other"), Name: "a", Ino: f.ino("a")})
	f.check(Set(t.Context(), f, Spec{Dir: "/run/.other", Rule: Rule{Match: "*", Code: "4+2"}}))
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
