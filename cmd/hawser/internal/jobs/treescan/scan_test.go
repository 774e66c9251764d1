package treescan

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
)

// A fixture is a volume with two copies, whose commands have the time of their index in seconds.
type fixture struct {
	testing.TB
	*jobtest.Volume
	seq   uint64
	blobs uint32
	open  int // states that a scan has not released
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{TB: t, Volume: jobtest.NewVolume(t)}
	f.must(volume.Format{Class: cluster.Class{Copies: 2}, Mode: 0o755})
	f.must(&fsm.OpenWriter{Node: "n1", Nonce: 1})
	f.must(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2}, Copies: 2}})
	return f
}

func (f *fixture) must(c fsm.Body) {
	f.Helper()
	if _, err := f.Apply(c, func(index uint64) fsm.Envelope {
		env := fsm.Envelope{Time: cluster.Time(index) * cluster.Time(time.Second)}
		if c.Kind() == volume.KindCommitExtents || c.Kind() == volume.KindReleaseUnlinked {
			f.seq++
			env.Writer, env.Seq = 1, f.seq
		}
		return env
	}); err != nil {
		f.Fatalf("%T: %v", c, err)
	}
}

func (f *fixture) source() (volume.View, func(), error) {
	f.open++
	return f.View(), func() { f.open-- }, nil
}

// add returns the inode at a path, and creates it and its directories if necessary.
func (f *fixture) add(name string, t cluster.FileType) cluster.Ino {
	if name == "." {
		return cluster.RootIno
	}
	dir := f.add(path.Dir(name), cluster.TypeDirectory)
	if _, ok := f.View().Lookup(dir, path.Base(name)); !ok {
		f.must(volume.Create{Dir: dir, Name: path.Base(name), Type: t, Gen: 1})
	}
	e, _ := f.View().Lookup(dir, path.Base(name))
	return e.Ino
}

func (f *fixture) dir(name string) cluster.Ino { return f.add(name, cluster.TypeDirectory) }

func (f *fixture) write(name string, off uint64, n uint32) cluster.Ino {
	f.blobs++
	set, ino := f.View().ReplicaSets()[0], f.add(name, cluster.TypeRegular)
	b := volume.NewBlob{ID: cluster.MakeBlobID(1, f.blobs), Set: set.ID, Epoch: set.Epoch, Len: n}
	f.must(volume.CommitExtents{Ino: ino, Blobs: []volume.NewBlob{b}, Extents: []volume.NewExtent{{Off: off, Len: n, Blob: b.ID}}})
	return ino
}

func (f *fixture) remove(name string) {
	ino := f.dir(name)
	f.must(volume.Remove{Dir: f.dir(path.Dir(name)), Name: path.Base(name)})
	f.must(volume.ReleaseUnlinked{Inos: []cluster.Ino{ino}})
	f.must(volume.Reap{Max: 100})
}

func (f *fixture) attr(name string) cluster.Attr {
	a, _ := f.View().Inode(f.dir(name))
	return a
}

// survey returns a line for each row, and then the total.
func (f *fixture) survey(name string, s Survey) (lines []string) {
	s.Source, s.Report = f.source, func(rows []Row, _ uint64) error {
		for _, r := range rows {
			lines = append(lines, fmt.Sprint(r.Name, " ", r.Usage))
		}
		return nil
	}
	total, err := s.Run(f.Context(), f.attr(name))
	if err != nil || f.open != 0 {
		f.Fatalf("got %v, and %d open states", err, f.open)
	}
	return append(lines, fmt.Sprint(total))
}

func (f *fixture) find(filter Filter) (names []string) {
	n, err := Search{Source: f.source, Filter: filter, RootName: "main", Report: func(list []Listing) error {
		if f.open != 0 {
			f.Error("a state is open during a report")
		}
		for _, l := range list {
			for _, name := range l.All() {
				names = append(names, string(l.Dir)+string(name))
			}
		}
		return nil
	}}.Run(f.Context(), f.attr("."))
	if err != nil || int(n) != len(names) {
		f.Fatalf("got %d of %d matches, and %v", len(names), n, err)
	}
	slices.Sort(names)
	return names
}

func (f *fixture) expect(got []string, want ...string) {
	f.Helper()
	if !slices.Equal(got, want) {
		f.Errorf("got %q, want %q", got, want)
	}
}

// The columns are files, logical, data, stored, cold and snapshots.
func TestUsage(t *testing.T) {
	f := newFixture(t)
	linked := f.write("a/b/linked", 0, 1000)
	f.must(volume.Link{Ino: linked, Dir: f.dir("a/b"), Name: "link"})
	f.must(volume.SetAttr{Ino: f.write("a/sparse", 9900, 100), Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
	f.write("c/small", 0, 10)

	f.expect(f.survey("a", Survey{Depth: 1}), "b {2 1000 1000 2000 0 0}", "{4 11000 1100 2200 0 0}")
	f.expect(f.survey(".", Survey{Depth: 2, Top: 2}), "a {4 11000 1100 2200 0 0}", "a/b {2 1000 1000 2000 0 0}", "{7 11010 1110 2220 0 0}")
	f.expect(f.survey("a", Survey{Group: func(a *cluster.Attr) string { return fmt.Sprint(a.UID) }}),
		"0 {3 1000 1000 2000 0 0}", "7 {1 10000 100 200 0 0}", "{4 11000 1100 2200 0 0}")
	f.expect(f.survey("c/small", Survey{Depth: 1}), "{1 10 10 20 0 0}")

	job := volume.Job{Type: "import"}
	f.must(volume.PutJob{Job: job})
	job.Version = f.Index()
	f.must(volume.ImportObjects{
		Fence: job.Fence(), Root: f.dir("c"), Number: 1, Remote: 1, Gen: 1,
		Objects: []volume.ImportedObject{{Path: "cold", ETag: "e", Size: 500}},
	})
	f.expect(f.survey("c", Survey{}), "{3 510 510 20 500 0}")
}

func TestUsageOfSnapshots(t *testing.T) {
	f := newFixture(t)
	f.write("a/overwritten", 0, 1000)
	f.write("a/unchanged", 0, 1)
	f.write("b/gone/deep/renamed", 0, 70)
	f.write("b/moved", 0, 2)
	f.must(volume.CreateSnapshot{Name: "first"})
	f.write("a/overwritten", 0, 300)
	f.must(volume.Rename{FromDir: f.dir("b/gone/deep"), FromName: "renamed", ToDir: f.dir("b"), ToName: "again"})
	f.must(volume.Rename{FromDir: f.dir("b"), FromName: "moved", ToDir: f.dir("a"), ToName: "moved"})
	f.must(volume.CreateSnapshot{Name: "second"})
	f.write("a/overwritten", 300, 200)
	for _, name := range []string{"b/again", "b/gone/deep", "b/gone"} {
		f.remove(name)
	}
	held := f.View().SnapshotSpace().Data
	f.expect(f.survey(".", Survey{Depth: 1, Top: 9}), "a {4 1003 1003 2006 0 500}", "b {1 0 0 0 0 70}", fmt.Sprintf("{6 1003 1003 2006 0 %d}", held))
}

func TestFilters(t *testing.T) {
	f := newFixture(t)
	f.write("a/old.jpg", 0, 10)
	middle := timeOf(f.attr("a/old.jpg").Mtime).Add(time.Millisecond)
	other := f.write("a/b/\xff.jpg", 0, 2000)
	f.must(volume.SetAttr{Ino: other, Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: 7, GID: 8}})
	f.must(volume.Link{Ino: other, Dir: cluster.RootIno, Name: ".link"})
	f.add("fifo", cluster.TypeFIFO)
	for want, filter := range map[string]Filter{
		" .link a a/b a/b/\xff.jpg a/old.jpg fifo": {},
		"a/b/\xff.jpg a/old.jpg fifo":              {Names: []string{"*.jpg", "f???", "a*a"}},
		"a/old.jpg fifo":                           {Names: []string{"[!a.]*[[:lower:]]"}, Types: "f,p", MaxDepth: new(2)},
		" a fifo":                                  {Types: "d,p", MaxDepth: new(1)},
		"":                                         {Names: []string{"main"}},
		".link a/b/\xff.jpg":                       {UID: new(uint32(7)), GID: new(uint32(8)), MinSize: new(uint64(2000)), AccessedAfter: middle},
		"a/old.jpg":                                {Types: "f", ModifiedBefore: middle, AccessedBefore: middle},
		"fifo":                                     {MaxSize: new(uint64(10)), ModifiedAfter: middle},
	} {
		if got := strings.Join(f.find(filter), " "); got != want || filter.Check() != nil {
			t.Errorf("%+v: got %q, %v; want %q", filter, got, filter.Check(), want)
		}
	}
	for _, bad := range []Filter{{Names: []string{"["}}, {Names: []string{"a/b"}}, {Names: []string{"*.{a,b}"}}, {Types: "fxd"}, {MaxDepth: new(-1)}} {
		if bad.Check() == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}

// fill gives two directories n names each, which all belong to the same few files.
func (f *fixture) fill(n int) {
	for _, name := range []string{"a", "b"} {
		dir, file := f.dir(name), f.write(name+"/file", 0, 10)
		for i := range n {
			f.must(volume.Link{Ino: file, Dir: dir, Name: fmt.Sprint(i)})
		}
	}
}

func TestSeveralBatches(t *testing.T) {
	f := newFixture(t)
	const n = batchSize/2 + 100
	f.fill(n)
	if got := slices.Compact(f.find(Filter{Types: "f", MinSize: new(uint64(1))})); len(got) != 2*n+2 {
		t.Errorf("got %d of %d names", len(got), 2*n+2)
	}
	for i := range 300 { // more than a page of the walk
		f.add(fmt.Sprintf("a/d%d/f", i), cluster.TypeFIFO)
	}
	f.expect(f.find(Filter{}), f.find(Filter{MinSize: new(uint64)})...)
	failure := errors.New("failure")
	if _, err := (Search{Source: f.source, Report: func([]Listing) error { return failure }}).Run(t.Context(), f.attr(".")); err != failure || f.open != 0 {
		t.Errorf("got %v, with %d open states", err, f.open)
	}
	got := f.survey(".", Survey{Depth: 1})
	slices.Sort(got)
	const bytes = 10 + (n+1-8)*256 // each file has n+1 names, of which eight are free
	f.expect(got, fmt.Sprintf("a {602 10 %d 20 0 0}", bytes), fmt.Sprintf("b {2 10 %d 20 0 0}", bytes), fmt.Sprintf("{605 20 %d 40 0 0}", 2*bytes))

	ctx, cancel := context.WithCancel(t.Context())
	batches := 0
	err := Scan{Source: f.source, Batch: func([]File, int) error { batches++; cancel(); return nil }}.Run(ctx, f.attr("."))
	if cancel(); !errors.Is(err, context.Canceled) || batches != 1 || f.open != 0 {
		t.Errorf("got %v after %d batches, with %d open states", err, batches, f.open)
	}
}

// Between two batches, the directory that the scan is reading leaves the tree. Its remaining subdirectories
// then get a file each, which was never in the tree.
func TestScanReadsNoDirectoryThatHasLeft(t *testing.T) {
	f := newFixture(t)
	moved := f.dir("tree/moved")
	for i := range batchSize + 10 {
		f.must(volume.Create{Dir: moved, Name: fmt.Sprint(i), Type: cluster.TypeDirectory, Gen: 1})
	}
	tree, batches := f.attr("tree"), 0
	err := Scan{Source: f.source, Batch: func(files []File, _ int) error {
		if slices.ContainsFunc(files, func(file File) bool { return file.Name == "secret" }) {
			t.Error("the scan has followed the directory")
		}
		if batches++; batches > 1 {
			return nil
		}
		f.must(volume.Rename{FromDir: tree.Ino, FromName: "moved", ToDir: cluster.RootIno, ToName: "moved"})
		var rest []string
		f.View().ReadDir(moved, files[len(files)-1].Cookie, func(e *volume.Dirent) bool {
			rest = append(rest, e.Name)
			return true
		})
		for _, name := range rest {
			f.add("moved/"+name+"/secret", cluster.TypeRegular)
		}
		return nil
	}}.Run(t.Context(), tree)
	if err != nil || batches != 2 {
		t.Errorf("got %d batches, %v", batches, err)
	}
}
