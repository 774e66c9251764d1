package backup

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/period"
)

func (s *site) requestArchive(dir string) error {
	_, err := s.Stores.Archive(s.t.Context(), s, dir, s.location, Now, func(*Options) {})
	return err
}

func (s *site) wantNoSnapshots() {
	s.t.Helper()
	for _, x := range s.View().Snapshots() {
		if !x.Deleting {
			s.t.Errorf("snapshot %s is left", x.Name)
		}
	}
}

// TestArchiveEqualsItsDirectory archives each directory of a random volume, with an interruption after every few commands.
// A restored volume must be consistent, and have nothing but the directory and those above it.
func TestArchiveEqualsItsDirectory(t *testing.T) {
	s := newSource(t)
	s.populate()
	s.mutate(120)
	var dirs []cluster.Ino
	s.View().InodesFrom(root+1, func(a cluster.Attr) bool {
		if a.Type == cluster.TypeDirectory && a.Nlink > 0 {
			dirs = append(dirs, a.Ino)
		}
		return true
	})
	for ino, dir := range s.View().DirPaths(dirs) {
		s.location = Location{Name: fmt.Sprint("vault:", ino), Remote: 1, Path: fmt.Sprint(ino, "/")}
		must(0, s.requestArchive(dir))
		for n := 5; s.runUntil(TypeBackup, after(n)); {
			n++
		}
		s.wantNoSnapshots()
		must(0, Cancel(t.Context(), s, s.status(TypeBackup), true))

		whole, want := s.restored(0), s.subtree(dir)
		whole.wantCopy(dir, want)
		if got := strings.Count(whole.tree(), "\n"); got != strings.Count(want, "\n")+strings.Count(dir, "/") {
			t.Errorf("the archive of %q has other files too:\n%s", dir, whole.tree())
		}
		if got, want := must(s.repo().find(t.Context(), 0)), whole.View().Usage(); got.Files != want.Inodes {
			t.Errorf("the archive of %q counts %d files, want %d", dir, got.Files, want.Inodes)
		}
		d := s.second()
		must(0, d.beginExtract(Options{}, dir, "copy"))
		d.finish(TypeExtract)
		d.wantCopy("copy", want)
	}
}

// TestArchiveHasOnlyItsSettings restores a sealed home, whose file has a link outside, beside another home.
func TestArchiveHasOnlyItsSettings(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	ada, other := s.dir(root, "ada", oneCopy), s.dir(root, "ada2", oneCopy)
	set := s.dir(ada, "set", oneCopy)
	sealed, linked := s.fileIn(set, "f", 10), s.fileIn(ada, "g", 10)
	s.do(volume.Link{Ino: linked, Dir: ada, Name: "again"})
	s.do(volume.Link{Ino: linked, Dir: root, Name: "outside"})
	s.seal(set)
	s.seal(other)
	must(0, s.requestArchive("/ada"))
	s.finishDespiteFailures(TypeBackup)
	d := s.second()
	d.restoreWith(0, SettingsRequest{Scope: AllSettings})
	d.finish(TypeRestore)
	d.wantCopy("ada", s.subtree("ada"))
	a, _ := d.View().Inode(linked)
	if _, ok := d.sealState(sealed); !ok || a.Nlink != 2 {
		t.Errorf("the seal is restored: %t; the file has %d links", ok, a.Nlink)
	}
	if saved := must(s.repo().readSettings(t.Context(), must(s.repo().find(t.Context(), 0)))); len(saved.Seals) != 1 {
		t.Errorf("the archive has the seals %+v", saved.Seals)
	}
}

// TestArchiveSharesNoDestination checks that no backup displaces another of a different tree, and that a directory
// which is gone by the time of the snapshot fails the job.
func TestArchiveSharesNoDestination(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.fileIn(s.dir(root, "a", oneCopy), "f", 10)
	s.backUp()
	wantError(t, s.requestArchive("/a"), "a whole volume")
	must(0, Cancel(t.Context(), s, s.status(TypeBackup), true))

	s.location = Location{Name: "vault:a", Remote: 1, Path: "a/"}
	must(0, s.requestArchive("/a"))
	s.runUntil(TypeBackup, func(fsm.Body) bool { return s.status(TypeBackup).Last != nil })
	must(0, s.requestArchive("/a")) // while the snapshot of the first exists
	s.finish(TypeBackup)
	if last := s.status(TypeBackup).Last; !last.Full || last.Number != 2 || last.Files != 3 {
		t.Errorf("the second archive is %+v", last)
	}
	wantError(t, s.requestArchive("/b"), "holds the archive")
	_, err := s.Stores.Create(t.Context(), s, s.location, NowFull, func(*Options) {})
	wantError(t, err, "holds the archive")

	must(0, s.requestArchive("/a"))
	s.do(volume.Rename{FromDir: root, FromName: "a", ToDir: root, ToName: "b"})
	wantError(t, s.attempt(t.Context(), TypeBackup), "was moved or removed")
	if state := s.status(TypeBackup).State; state != Failed {
		t.Errorf("the job is %s", state)
	}
	s.wantNoSnapshots()
	s.wantNumbers(1, 2)
}

func TestOldArchiveJobsAreForgotten(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.dir(root, "a", oneCopy)
	archive := func(i int) {
		s.location = Location{Name: fmt.Sprint("vault:", i), Remote: 1, Path: fmt.Sprint(i, "/")}
		must(0, s.requestArchive("/a"))
		j, _ := s.View().Job(volume.JobKey{Type: TypeBackup, Name: s.location.Name})
		must(0, durable.NewRun(s, j).Do(t.Context(), s.Run))
	}
	for i := range keptArchiveJobs + 3 {
		archive(i)
	}
	if n := len(Statuses(s)); n != keptArchiveJobs+1 {
		t.Errorf("%d records are left", n)
	}
	archive(0)
	s.wantNumbers(1, 2)
}

// TestGoldenSpecs reads and encodes again the specs of a job that keeps backups by period, and of an archive.
func TestGoldenSpecs(t *testing.T) {
	var specs []Spec
	for line := range strings.FieldsSeq(string(must(os.ReadFile("../../../../../testdata/golden/v11/backup-specs.jsonl")))) {
		spec, _, err := decodeJob(&volume.Job{Spec: []byte(line)})
		must(0, err)
		if got := string(marshal(spec)); got != line {
			t.Errorf("got %s, want %s", got, line)
		}
		specs = append(specs, spec)
	}
	if specs[0].Periods != (period.Counts{Daily: 14, Monthly: 12}) || specs[1].Repository.Directory != "/a\xff" {
		t.Errorf("got the specs %+v", specs)
	}
}
