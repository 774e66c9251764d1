package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

var (
	codedClass = cluster.Class{Copies: 1, Code: cluster.Code{K: 4, M: 2}, Disk: cluster.HDD}
	coldClass  = cluster.Class{Copies: 2, Remote: 1}
)

// wantClasses checks that each inode has its class of the source, with another id for the remote.
func (s *site) wantClasses(source *site, lake cluster.RemoteID) {
	s.t.Helper()
	source.View().InodesFrom(0, func(a cluster.Attr) bool {
		if a.Class.Remote != 0 {
			a.Class.Remote = lake
		}
		if got := s.class(a.Ino); got != a.Class && a.Nlink > 0 {
			s.t.Errorf("inode %d has the class %+v, want %+v", a.Ino, got, a.Class)
		}
		return true
	})
}

// TestFilesAreRestoredInTheirClasses restores more classes of directories than a volume has conversions, and a
// file that was moved out of its directory. The data must go directly to its final place, also after interruptions.
func TestFilesAreRestoredInTheirClasses(t *testing.T) {
	s := newSource(t)
	s.atLevel8(1)
	for i := range 70 {
		s.fileIn(s.dir(root, fmt.Sprint(i), cluster.Class{Copies: 3}), "f", 20_000)
	}
	archive := s.dir(root, "archive", codedClass)
	moved := s.fileIn(archive, "moved", 200_000)
	s.do(s.write(moved, chunkSize, 200_000))
	s.do(volume.Rename{FromDir: archive, FromName: "moved", ToDir: root, ToName: "moved"})
	cold := s.fileIn(s.dir(root, "cold", coldClass), "f", 300_000)
	young := s.fileIn(s.dir(root, "young", cluster.Class{Copies: 2, Remote: 1, RemoteAfter: 86400}), "f", 20_000)
	want := s.backUp()

	for _, interrupted := range []bool{false, true} {
		d := s.second()
		h := d.atLevel8(7)
		d.restoreWith(0, takeOver)
		saved := func(b fsm.Body) bool { return interrupted && b.Kind() == volume.KindPutJob && d.rng.IntN(2) == 0 }
		for killed := true; killed && d.status(TypeRestore).State != Done; {
			killed = d.runUntil(TypeRestore, saved)
		}
		d.wantTree(want)
		d.wantClasses(s, 7)
		for ino, forms := range h.settled {
			if slices.ContainsFunc(forms, func(f Form) bool { return f != FormOf(s.class(ino)) }) {
				t.Errorf("the data of inode %d was stored as %v", ino, forms)
			}
		}
		if len(h.settled) != 72 || h.settled[young] == nil || h.settled[cold] != nil || len(h.settled[moved]) < 2 {
			t.Errorf("the disks got the data of these inodes: %v", h.settled)
		}
		if u := d.View().RemoteUsage(); len(u) != 1 || u[0].Remote != 7 || u[0].Offloaded != 300_000 {
			t.Errorf("the remotes have %+v", u)
		}
		if report := d.status(TypeRestore).Settings; len(report.Lost)+len(report.Failed)+report.Withheld+len(d.View().Conversions()) > 0 {
			t.Errorf("got the report %+v and the conversions %+v", report, d.View().Conversions())
		}
	}

	alone := s.second()
	alone.atLevel8(7)
	must(alone.repo().Restore(t.Context(), alone, Options{}))
	alone.finish(TypeRestore)
	alone.wantTree(want)
	if got := alone.class(cold); got != alone.class(root) {
		t.Errorf("a volume that is restored alone has a file with the class %+v", got)
	}
}

// TestClassesAreCompletedLater rehearses on a cluster that lacks the disks for a code. Nothing may go to a remote, and
// copies must replace the code. Repetitions then complete the classes, except one that the administrator has changed.
func TestClassesAreCompletedLater(t *testing.T) {
	s := newSource(t)
	s.atLevel8(1)
	archive := s.dir(root, "archive", codedClass)
	coded, changed := s.fileIn(archive, "a", 20_000), s.fileIn(archive, "b", 20_000)
	cold := s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	s.backUp()

	d := s.second()
	h := d.atLevel8(7)
	h.unfit = []Form{FormOf(codedClass), {Copies: 1, Code: codedClass.Code}}
	expect := func(req SettingsRequest, withheld int, failed ...string) {
		t.Helper()
		d.restoreWith(0, req)
		d.finish(TypeRestore)
		got := d.status(TypeRestore).Settings
		if got.Withheld != withheld || !slices.EqualFunc(got.Failed, failed, strings.Contains) {
			t.Errorf("got %+v, want %d withheld and the failures %q", got, withheld, failed)
		}
	}
	const reduced = "copies=1 ec=4+2 disk=hdd have copies=3 disk=hdd instead"
	expect(SettingsRequest{Remotes: takeOver.Remotes}, 1, reduced)
	if d.class(cold).Remote != 0 || h.uploaded > 0 || !slices.Equal(h.settled[coded], []Form{{Copies: 3, Disk: cluster.HDD}}) {
		t.Errorf("the rehearsal has uploaded %d bytes, and stored %v", h.uploaded, h.settled)
	}
	own := cluster.Class{Copies: 2}
	d.do(volume.SetClass{Ino: changed, Class: own})
	expect(SettingsRequest{TakeOver: true}, 0, reduced, `remote "lake" is missing`)
	h.unfit = nil
	expect(takeOver, 0)
	s.do(volume.SetClass{Ino: changed, Class: own})
	d.wantClasses(s, 7)
	d.tree()
}

// TestFirstBackupWithClasses continues the backups of an earlier level, which must have nothing new. The next one must
// have the class of each unchanged file without sending its data, and all later ones must count the data as a full one does.
func TestFirstBackupWithClasses(t *testing.T) {
	s := newSource(t)
	s.Level = cluster.Level7
	s.populate()
	safe := s.dir(root, "safe", cluster.Class{Copies: 3})
	s.fileIn(safe, "large", 1<<20)
	for i := range scanPage + 10 {
		s.make(volume.Create{Dir: safe, Name: fmt.Sprint(i), Type: cluster.TypeRegular})
	}
	s.withoutCheckpoints().backUp()
	old := must(s.repo().find(t.Context(), 0))
	for r, err := range s.repo().files(t.Context(), old, 0) {
		if err != nil || r.Attr.Class.Copies != 0 || old.Contents != nil || old.Settings != nil {
			t.Fatalf("below level 8, the backup %+v has the record %+v (%v)", old, r, err)
		}
	}

	s.atLevel8(1)
	s.do(volume.Remove{Dir: safe, Name: "5"})
	s.file("new", 20_000)
	for round := range 3 {
		want := s.backUp()
		last := s.status(TypeBackup).Last
		if last.Full || round == 0 && last.Sent > 1<<19 {
			t.Errorf("the data was sent again: %+v", last)
		}
		d := s.second()
		d.atLevel8(1)
		d.restoreWith(0, takeOver)
		d.finish(TypeRestore)
		d.wantTree(want)
		d.wantClasses(s, 1)
		var counted Contents
		s.View().InodesFrom(0, func(a cluster.Attr) bool {
			if a.Nlink > 0 {
				counted.add(shareOf(s.View(), &a))
			}
			return true
		})
		for _, share := range counted.Shares {
			if !slices.Contains(last.Contents.Shares, share) || len(last.Contents.Shares) != len(counted.Shares) {
				t.Errorf("the backup counts %+v, want %+v", last.Contents.Shares, counted.Shares)
			}
		}
		s.do(volume.SetClass{Ino: s.fileIn(safe, fmt.Sprint("round", round), 9000), Class: cluster.Class{Copies: 2}})
		s.mutate(20)
	}
}

// TestNeed checks the space for copies, a code and cold data, of which only a part is old enough.
func TestNeed(t *testing.T) {
	delayed := Storage{Form: Form{Copies: 2}, Remote: 1, Delayed: true}
	var need Need
	need.Add(&Summary{Contents: &Contents{Offloaded: 1400, Shares: []Share{
		{Storage{Form: Form{Copies: 3}}, 100},
		{Storage{Form: FormOf(codedClass)}, 400},
		{Storage{Form: Form{Copies: 2}, Remote: 1}, 1000},
		{delayed, 800},
	}}})
	if want := (Need{Disks: 300 + 600 + 800, Remotes: 1400, DisksOnly: 300 + 600 + 2000 + 1600}); need != want {
		t.Errorf("got %+v, want %+v", need, want)
	}
}
