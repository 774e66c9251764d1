package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/acl"
)

// A rereadDir lists all files with a later access time. Setting that would also move their change times.
type rereadDir struct {
	source.File
	atime cluster.Time
}

func (d rereadDir) List(ctx context.Context) ([]source.Entry, error) {
	page, err := d.File.List(ctx)
	for i := range page {
		page[i].Atime = max(page[i].Atime, d.atime)
	}
	return page, err
}

// TestLaterPassesCarryAccessTimes reads files in the source between two passes. A purge rule must see
// that use, no data may be copied for it, and the next pass must have nothing to do.
// The fake clock is far from the times of the files, so none counts as recent.
func TestLaterPassesCarryAccessTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.write("small", 10)
		s.write("large", large)
		s.write("linked", 10)
		check(os.Link(s.path("linked"), s.path("linked2")))
		s.migrate(Options{})
		read := cluster.Time(15e8 * time.Second)
		s.wrap = func(root source.File) source.File { return rereadDir{root, read} }
		if x := s.migrate(Options{}); x.Work != (Work{Updated: 3}) {
			t.Errorf("the work is %+v", x.Work)
		}
		for _, name := range []string{"small", "large", "linked2"} {
			if n := s.copyOf(name); n.Atime != read || volume.LastUse(&n.Attr) < read {
				t.Errorf("%s has the access time %d, want %d", name, n.Atime, read)
			}
		}
		if x := s.migrate(Options{}); x.Work != (Work{}) {
			t.Errorf("the work of the next pass is %+v", x.Work)
		}
	})
}

// TestFrequentRemarksHideNothing fills the report with one harmless reason before a pass goes on.
// Other kinds and reasons must still fit, and the report must stay bounded.
func TestFrequentRemarksHideNothing(t *testing.T) {
	var l reportLimit
	admitted := func(n int, finding func(i int) Finding) (count int) {
		for i := range n {
			if f := finding(i); l.admit(&f) {
				count++
			}
		}
		return count
	}
	got := []int{
		admitted(MaxFindings+2*maxExamples, func(int) Finding { return Finding{Lossy, "harmless"} }),
		admitted(2*maxExamples, func(int) Finding { return Finding{Skipped, "a mount point"} }),
		admitted(2*maxExamples, func(int) Finding { return Finding{Lossy, "only the owner has access"} }),
		admitted(2*maxExtraReasons, func(i int) Finding { return Finding{Lossy, fmt.Sprint(i)} }),
	}
	if want := []int{MaxFindings + maxExamples, 2 * maxExamples, maxExamples, maxExtraReasons - 2}; !slices.Equal(got, want) {
		t.Errorf("the report has admitted %v, want %v", got, want)
	}
}

// A lateReader fails to read the file "hung", and keeps the buffer as a system call that has not returned does.
type lateReader struct {
	source.File
	name source.Name
	held *[]byte
}

func (f lateReader) Open(ctx context.Context, e *source.Entry) (source.File, error) {
	file, err := f.File.Open(ctx, e)
	return lateReader{file, e.Name, f.held}, err
}

func (f lateReader) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if f.name == "hung" {
		*f.held = p
		return unix.ETIMEDOUT
	}
	err := f.File.ReadAt(ctx, p, off)
	clear(*f.held)
	return err
}

// TestLateReadHarmsNoOtherFile lets a read that has timed out write to its buffer while later batches are copied.
func TestLateReadHarmsNoOtherFile(t *testing.T) {
	s := newSite(t)
	var held []byte
	s.wrap = func(root source.File) source.File { return lateReader{File: root, held: &held} }
	s.write("hung", 4096)
	s.migrate(Options{Parallel: 1}, "failed hung")
	check(os.Remove(s.path("hung")))
	for i := range 8 {
		s.write(fmt.Sprint(i, "/f"), 4096)
	}
	s.migrate(Options{Parallel: 1})
	s.expectEqual()
}

func idMap(text string) (m IDMap) {
	check(m.Add(text))
	return m
}

func TestIDMapSyntax(t *testing.T) {
	for _, text := range []string{"", "1", "1:", "alice:1", "-1:1", "5-3:1", "1:2,1:3", "1-5:10 5:20", "1:4294967295", "0-9:4294967290"} {
		var m IDMap
		if err := m.Add(text); !errors.Is(err, cluster.EINVAL) {
			t.Errorf("%q: %v", text, err)
		}
	}
	m := idMap("20:10\n10:20, 100-199:1100")
	for id, want := range map[uint32]uint32{10: 20, 20: 10, 99: 99, 100: 1100, 199: 1199, 200: 200, 1200: 1200} {
		if got, ok := m.translate(id); got != want || !ok {
			t.Errorf("%v maps %d to %d (%v), want %d", m, id, got, ok, want)
		}
	}
	if _, ok := m.translate(1199); ok {
		t.Errorf("%v lets two users share an id", m)
	}
}

// TestMappedIDs adds a map to a migration. Owners and ACL entries must follow it without another copy
// of the data, and a user whose id the map gives away must not pass on any rights.
func TestMappedIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.write("dir/shared", 10)
		s.write("large", large)
		s.shareWith("dir/shared", 71001)
		check(os.Link(s.path("dir/shared"), s.path("link")))
		s.migrate(Options{})
		o := Options{Users: idMap(fmt.Sprint(os.Geteuid(), ":75000,71000-71999:81000")), Groups: idMap(fmt.Sprint(os.Getegid(), ":76000"))}
		if x := s.migrate(o); x.Work != (Work{Updated: 2}) {
			t.Errorf("the work is %+v", x.Work)
		}
		s.write("new", large)
		check(os.Link(s.path("new"), s.path("new2")))
		s.write("collides", 10)
		s.shareWith("collides", 81001)
		s.migrate(o, "failed collides")
		for _, name := range s.names() {
			if n := s.copyOf(name); n.UID != 75000 || n.GID != 76000 || name == "new" && n.Nlink != 2 {
				t.Errorf("%s is %+v", name, n.Attr)
			}
		}
		n := s.copyOf("link")
		if acl.Bits(&n.Attr, &cluster.Cred{UID: 81001, GID: 1}) != 6 || acl.Bits(&n.Attr, &cluster.Cred{UID: 71001, GID: 1}) != 0 {
			t.Errorf("the ACL is %v", acl.Entries(&n.Attr))
		}
		last, _ := Find(s.View(), s.root)
		var next IDMaps
		check(next.InheritIDMaps(last.IDMaps))
		if next.idDigest() != o.idDigest() {
			t.Errorf("the next pass has the maps %+v", next)
		}
	})
}

// A mountingDir has another file system mounted on its entry "mnt".
type mountingDir struct{ source.File }

func (d mountingDir) List(ctx context.Context) ([]source.Entry, error) {
	page, err := d.File.List(ctx)
	for i := range page {
		page[i].Mount = page[i].Name == "mnt"
	}
	return page, err
}

func (d mountingDir) Lookup(ctx context.Context, name source.Name) (source.Entry, error) {
	e, err := d.File.Lookup(ctx, name)
	e.Mount = name == "mnt"
	return e, err
}

// TestSkippedFileSystemIsOutstanding checks that each pass, even one with an empty list, counts a mount
// point as outstanding until it is excluded or has a migration of its own.
func TestSkippedFileSystemIsOutstanding(t *testing.T) {
	s := newSite(t)
	s.write("mnt/f", 1)
	s.wrap = func(root source.File) source.File { return mountingDir{root} }
	passes := []Migration{s.migrate(Options{}, "skipped mnt"), s.migrateListed(Options{}, "skipped mnt")}
	passes = append(passes, s.migrate(Options{Exclude: []string{"mnt"}}))
	check(Begin(t.Context(), s, Spec{Root: s.create(s.root, "mnt", cluster.TypeDirectory)}, false))
	passes = append(passes, s.migrate(Options{}))
	for i, want := range []uint64{1, 1, 0, 0} {
		if got := passes[i].Outstanding(); got != want {
			t.Errorf("pass %d has %d outstanding entries, want %d", i+1, got, want)
		}
	}
}
