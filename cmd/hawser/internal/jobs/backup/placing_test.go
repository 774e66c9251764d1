package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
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
		h := d.newHost(7)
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
		stored := func(a cluster.Attr) bool { // files of one class share blobs
			d.View().Extents(a.Ino, 0, a.Size, func(e *volume.Extent) bool {
				if form, ok := h.forms[e.Blob]; a.Ino != cold && (!ok || form != FormOf(a.Class)) {
					t.Errorf("the blob of inode %d was stored as %v", a.Ino, form)
				}
				return true
			})
			return true
		}
		d.View().InodesFrom(0, stored)
		if h.settled[young] == nil || h.settled[cold] != nil || len(h.settled[moved]) < 2 {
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
	alone.newHost(7)
	must(alone.repo().Restore(t.Context(), alone, Options{}, nil))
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
	archive := s.dir(root, "archive", codedClass)
	coded, changed := s.fileIn(archive, "a", 20_000), s.fileIn(archive, "b", 20_000)
	cold := s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	s.backUp()

	d := s.second()
	h := d.newHost(7)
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

// TestFirstBackupWithClasses continues the backups of release 0.4, which have no classes. The next one must
// have the class of each unchanged file without sending its data, and all later ones must count the data as a full one does.
func TestFirstBackupWithClasses(t *testing.T) {
	s := newSource(t)
	s.populate()
	safe := s.dir(root, "safe", cluster.Class{Copies: 3})
	s.fileIn(safe, "large", 1<<20)
	for i := range scanPage + 10 {
		s.make(volume.Create{Dir: safe, Name: fmt.Sprint(i), Type: cluster.TypeRegular})
	}
	if got := len(linkedInodes(s.View(), 0)); got != scanPage {
		t.Errorf("a page has %d inodes", got)
	}
	s.withoutCheckpoints().backUpWithoutSettings()
	old := must(s.repo().find(t.Context(), 0))
	for r, err := range s.repo().files(t.Context(), old, 0) {
		if err != nil || r.Attr.Class.Copies != 0 || old.Contents != nil || old.Settings != nil {
			t.Fatalf("the old backup %+v has the record %+v (%v)", old, r, err)
		}
	}

	s.do(volume.Remove{Dir: safe, Name: "5"})
	s.file("new", 20_000)
	for round := range 3 {
		want := s.backUp()
		last := s.status(TypeBackup).Last
		if last.Full || round == 0 && last.Sent > 1<<19 {
			t.Errorf("the data was sent again: %+v", last)
		}
		d := s.second()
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
	delayed := Storage{Copies: 2, Remote: 1, Delayed: true}
	var need Need
	need.Add(&Summary{Contents: &Contents{Offloaded: 1400, Shares: []Share{
		{Storage{Copies: 3}, 100},
		{Storage{Form: FormOf(codedClass)}, 400},
		{Storage{Copies: 2, Remote: 1}, 1000},
		{delayed, 800},
	}}})
	if want := (Need{Disks: 300 + 600 + 800, Remotes: 1400, DisksOnly: 300 + 600 + 2000 + 1600}); need != want {
		t.Errorf("got %+v, want %+v", need, want)
	}
}

// TestColdFilesAreJudgedByCtime restores files whose classes name an age. Only a file whose ctime is old enough may go to
// the remote. A class without an age sends its files there even if the new cluster's clock is behind.
func TestColdFilesAreJudgedByCtime(t *testing.T) {
	s := newSource(t)
	dir := s.dir(root, "aging", cluster.Class{Copies: 1, Remote: 1, RemoteAfter: 86400})
	s.fileIn(dir, "old", 20_000)
	s.ahead = 72 * time.Hour
	young := s.fileIn(dir, "young", 30_000)
	s.do(volume.SetAttr{Ino: young, Attr: cluster.SetAttr{Mask: cluster.SetMtime, Mtime: 1}})
	s.fileIn(s.dir(root, "cold", coldClass), "f", 40_000)
	s.backUp()
	d, h := s.newTarget()
	d.ahead = 48 * time.Hour
	d.restoreNow(takeOver)
	if h.uploaded != 60_000 || h.settled[young] == nil {
		t.Errorf("the remote got %d bytes, and the disks %v", h.uploaded, h.settled)
	}
	if want := []Form{{Copies: 1}, {Copies: 2}}; !slices.Equal(h.awaited, want) {
		t.Errorf("the restore has waited for the replica sets of %v, want %v", h.awaited, want)
	}
	for i, data := range d.blobs[1:] {
		if blob, _ := d.View().Blob(cluster.MakeBlobID(1, uint32(i+1))); blob.CRC != checksum.Sum(data) {
			t.Errorf("%+v has the wrong checksum", blob)
		}
	}
}

// TestWhichRestoresSettleData checks that a restore stores data in its final form at once, and that a standby
// never does, also when it is promoted. The record of a standby must have nothing of that mechanism.
func TestWhichRestoresSettleData(t *testing.T) {
	s := newSource(t)
	file := s.file("f", 20_000)
	s.do(s.write(file, chunkSize, 20_000))
	s.backUp()
	d := s.mirror(Options{})
	h := d.newHost(1)
	d.finish(TypeRestore)
	if len(h.settled[file]) != 2 || !h.offsets[chunkSize] {
		t.Errorf("a restore has settled %v at the offsets %v", h.settled, h.offsets)
	}

	standby := s.mirror(Options{Follow: true})
	h = standby.newHost(1)
	must(standby.repo().Restore(t.Context(), standby, Options{Follow: true}, nil))
	standby.runUntil(TypeRestore, func(fsm.Body) bool {
		if got := standby.cursorOf(TypeRestore).Placing; got != (placing{}) {
			t.Errorf("the standby has saved %+v", got)
		}
		return standby.reached(1)
	})
	s.file("later", 20_000)
	want := s.backUp()
	must(standby.Stores.Promote(t.Context(), standby, false, nil))
	standby.finish(TypeRestore)
	standby.wantTree(want)
	if len(h.settled) > 0 {
		t.Errorf("the standby has settled %v", h.settled)
	}
}

// TestRestoreMovesToNewerBackup interrupts a restore that has reached an incomplete backup. Its next attempt finds a
// newer backup, which changes, removes and completes files. All data must be stored with the class of its own file.
func TestRestoreMovesToNewerBackup(t *testing.T) {
	s := newSource(t)
	cold := s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	safe := cluster.Class{Copies: 3}
	dir := s.dir(root, "safe", safe)
	unreadable := s.make(volume.Create{Dir: dir, Name: "f", Type: cluster.TypeRegular})
	s.do(s.write(unreadable, chunkSize, 30_000))
	s.fileIn(dir, "removed", 10)
	heal := s.failReads(unreadable, cluster.ECORRUPT)
	s.request(Now)
	for range patience + 1 {
		if s.attempt(t.Context(), TypeBackup) == nil {
			break
		}
	}
	d, h := s.newTarget()
	d.restoreWith(0, takeOver)
	d.followTo(1)

	heal()
	s.do(s.write(cold, chunkSize, 20_000))
	s.do(volume.Remove{Dir: dir, Name: "removed"})
	want := s.backUp()
	w := &classRecorder{Writer: d}
	d.Writer = w
	h.awaited = nil
	d.finish(TypeRestore)
	d.wantTree(want)
	d.wantClasses(s, 7)
	if h.uploaded != 40_000 || w.class != safe || w.off != chunkSize {
		t.Errorf("the remote got %d bytes, and the gap was filled at %d with the class %+v", h.uploaded, w.off, w.class)
	}
	if want := []Form{FormOf(coldClass), FormOf(safe)}; !slices.Equal(h.awaited, want) {
		t.Errorf("the restore has waited for the replica sets of %v, want %v", h.awaited, want)
	}
}

// A classRecorder notes the class and the offset of the one blob that a job stores like a client.
type classRecorder struct {
	Writer
	class cluster.Class
	off   uint64
}

func (w *classRecorder) PutData(ctx context.Context, c cluster.Class, ino cluster.Ino, off uint64, data [][]byte) (volume.NewBlob, error) {
	w.class, w.off = c, off
	return w.Writer.PutData(ctx, c, ino, off, data)
}

// TestPagesOfInodesArePaired pairs two full pages that end at different inodes. The result must end
// with the earlier page, or it would take the inodes after that for removed or new.
func TestPagesOfInodesArePaired(t *testing.T) {
	all := make([]cluster.Attr, scanPage+1)
	for i := range all {
		all[i].Ino = cluster.Ino(i + 1)
	}
	for _, page := range [][]volume.Change{pairInodes(all[:scanPage], all[1:]), pairInodes(all[1:], all[:scanPage])} {
		if last := page[len(page)-1]; len(page) != scanPage || last.From.Ino != scanPage || last.To.Ino != scanPage {
			t.Errorf("got %d pairs, up to %d and %d", len(page), last.From.Ino, last.To.Ino)
		}
	}
}
