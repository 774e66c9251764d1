package volume

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// TestLastUseOfAFile checks that the last use is the latest of creation, change and access, and ignores the
// modification time. A read after the last change may hide later reads for AtimeResolution.
func TestLastUseOfAFile(t *testing.T) {
	for _, c := range []struct{ btime, ctime, atime, want cluster.Time }{
		{30, 20, 10, 30},
		{20, 30, 10, 30},
		{20, 30, 30, 30},
		{20, 30, 31, 31 + AtimeResolution},
		{20, 30, math.MaxInt64, math.MaxInt64},
	} {
		if got := LastUse(&cluster.Attr{Btime: c.btime, Ctime: c.ctime, Atime: c.atime, Mtime: 99}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// purge applies a PurgeFiles for one path, and reports whether that has removed the name.
func (e *dataEnv) purge(job Job, path string, before cluster.Time) bool {
	e.t.Helper()
	ino := e.view.InodeBelow(cluster.RootIno, path)
	e.must("", PurgeFiles{Fence: job.Fence(), Before: before, Files: []PurgeFile{{Path: path, Ino: ino}}})
	return e.view.InodeBelow(cluster.RootIno, path) != ino
}

// TestPurgeKeepsTheAgeOfOtherNames purges the two names of a file in turn. Neither may go unless the last
// use is before the limit, and only the removal of the last may count as a change.
func TestPurgeKeepsTheAgeOfOtherNames(t *testing.T) {
	e := newSealEnv(t)
	job := e.updatedJob()
	e.must("", Link{Ino: e.outside, Dir: cluster.RootIno, Name: "link"})
	used := e.attrOf(e.outside).Ctime
	if e.purge(job, "/link", used) || e.purge(job, "/missing", used) {
		t.Fatal("purged a file that was used at the limit")
	}
	if !e.purge(job, "/link", used+1) || e.attrOf(e.outside).Ctime != used {
		t.Fatalf("the first name stays, or the file has changed: %+v", e.attrOf(e.outside))
	}
	if !e.purge(job, "/outside", used+1) || e.attrOf(e.outside).Ctime != cluster.Time(e.index) {
		t.Fatalf("the last name stays, or the file has not changed: %+v", e.attrOf(e.outside))
	}
}

// TestPurgeSparesSealedFiles purges a file while its directory is being sealed, once it is sealed, and
// afterwards. It must stay each time, and its age must then begin again.
func TestPurgeSparesSealedFiles(t *testing.T) {
	const path = "/set/sub/file"
	e := newSealEnv(t)
	job := e.updatedJob()
	id := e.begin(e.sub)
	if e.purge(job, path, math.MaxInt64) {
		t.Fatal("purged a file that the seal has yet to mark")
	}
	e.advance(id, SealFlushing)
	if !e.view.Pinned(e.file) {
		t.Error("a sealed file is not pinned")
	}

	n, _ := loadInode(e.view.Reader, e.outside)
	n.Seal = id + 1000 // the mark of a seal that is gone
	e.corrupt(raw{string(appendInodeKey(nil, n.Ino)): appendInode(nil, &n)})
	if e.purge(job, "/outside", math.MaxInt64) || e.attrOf(n.Ino).Atime != cluster.Time(e.index) {
		t.Fatal("the age of a file that was once sealed has not begun again")
	}
	if !e.purge(job, "/outside", math.MaxInt64) {
		t.Error("a file that was once sealed is never purged")
	}
}

// TestPurgeFilesIsBounded sends the most files that a command may have, and one more, which must be refused.
func TestPurgeFilesIsBounded(t *testing.T) {
	e := newSealEnv(t)
	c := PurgeFiles{Fence: e.updatedJob().Fence(), Files: make([]PurgeFile, MaxPurgeFiles)}
	e.ends("the most files", c, cluster.OK)
	c.Files = append(c.Files, PurgeFile{})
	e.ends("too many files", c, cluster.EINVAL)
	d := codec.NewDec(c.AppendTo(nil))
	new(PurgeFiles).decode(&d)
	if d.Unknown() {
		t.Error("the command counts as one of a newer release, which would stop the replica")
	}
}
