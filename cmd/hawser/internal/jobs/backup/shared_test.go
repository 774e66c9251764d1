package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/sharedblob"
)

const smallFiles = 400

// newSmallFiles returns a volume with a backup of one of everything, and of small files whose directories alternate.
func newSmallFiles(t *testing.T) *site {
	s := newSource(t).withoutCheckpoints()
	s.populate()
	var dirs []cluster.Ino
	for parent := root; len(dirs) < 4; parent = dirs[len(dirs)/2] {
		dirs = append(dirs, s.make(volume.Create{Dir: parent, Name: fmt.Sprint("dir", len(dirs)), Type: cluster.TypeDirectory}))
	}
	for i := range smallFiles {
		ino := s.fileIn(dirs[i%len(dirs)], fmt.Sprint(i), []int{100, 2 << 10, 20 << 10}[i%3])
		switch {
		case i < 20: // together, these exceed a command
			s.do(volume.SetXattr{Ino: ino, Name: "long", Value: []byte(strings.Repeat("x", volume.MaxXattrValue))})
		case i < 26: // and these a blob
			s.do(s.write(ino, 200<<10, sharedblob.MaxSize-200<<10))
		}
	}
	s.backUp()
	return s
}

// bothRestores runs test for the restore of a volume and of a path. The job has not run yet, and will put the files at path.
func (s *site) bothRestores(test func(d *site, jobType, path string)) {
	test(s.mirror(Options{}), TypeRestore, "")
	d := s.second()
	must(0, d.beginExtract(Options{}, "/", "copy"))
	test(d, TypeExtract, "copy")
}

// committedBlobs returns how many of the blobs that were stored have a record.
func (s *site) committedBlobs() (n int) {
	for i := range s.blobs {
		if _, ok := s.View().Blob(cluster.MakeBlobID(1, uint32(i))); ok {
			n++
		}
	}
	return n
}

func TestRestoresShareBlobs(t *testing.T) {
	s := newSmallFiles(t)
	s.bothRestores(func(d *site, jobType, path string) {
		commands := 0
		d.runUntil(jobType, func(fsm.Body) bool { commands++; return false })
		d.wantCopy(path, s.subtree("/"))
		if blobs := len(d.blobs) - 1; blobs > smallFiles/20 || commands > smallFiles/5 {
			t.Errorf("%s: %d files took %d commands and %d blobs", jobType, smallFiles, commands, blobs)
		}
		d.View().InodesFrom(0, func(a cluster.Attr) bool {
			if d.View().Migrated(a.Ino).Source.State != 0 {
				t.Errorf("%s: a migration would take inode %d for its own copy", jobType, a.Ino)
			}
			return true
		})
	})
}

// TestSharedBlobsOutlastInterruptions stops a restore after each command, and checks the volume each time.
// It then deletes the files in two halves: the second must stay intact, and must take the blobs with it.
func TestSharedBlobsOutlastInterruptions(t *testing.T) {
	s := newSmallFiles(t)
	want := s.subtree("dir0/dir1")
	s.bothRestores(func(d *site, jobType, path string) {
		for n := 1; d.runUntil(jobType, after(n)); n += 3 {
			volume.Check(d.View(), func(p volume.Problem) { t.Errorf("%s, stopped at command %d: %v", jobType, n, p) })
		}
		d.wantCopy(path, s.subtree("/"))
		kept := d.lookup(path + "/dir0/dir1")
		d.emptyFiles(func(ino cluster.Ino) bool { return !d.isBelow(ino, kept) })
		if d.subtree(path+"/dir0/dir1") != want {
			t.Errorf("%s: deleting some files has changed others", jobType)
		}
		d.emptyFiles(func(cluster.Ino) bool { return true })
		d.tree()
		if n := d.committedBlobs(); n != 0 {
			t.Errorf("%s: %d blobs outlast their files", jobType, n)
		}
	})
}

func (s *site) isBelow(ino, dir cluster.Ino) (found bool) {
	s.View().ReadDir(dir, 0, func(e *volume.Dirent) bool {
		found = e.Ino == ino || e.Type == cluster.TypeDirectory && s.isBelow(ino, e.Ino)
		return !found
	})
	return found
}

// emptyFiles deletes the data of the chosen files.
func (s *site) emptyFiles(chosen func(cluster.Ino) bool) {
	var files []cluster.Ino
	s.View().InodesFrom(0, func(a cluster.Attr) bool {
		if a.Type == cluster.TypeRegular && chosen(a.Ino) {
			files = append(files, a.Ino)
		}
		return true
	})
	for _, ino := range files {
		s.do(volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetSize}})
	}
}

// TestStagedUpdatesShareBlobs stages a second backup, whose data waits for the switch. Its
// blobs must be freed if it is discarded, and kept if it is completed.
func TestStagedUpdatesShareBlobs(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.backUp()
	d := s.mirror(Options{Follow: true})
	d.followTo(1)
	for i := range 10 {
		s.file(fmt.Sprint(i), 5000)
	}
	want := s.backUp()
	must(d.Stores.Promote(t.Context(), d, false, nil))
	d.runUntil(TypeRestore, func(b fsm.Body) bool { return b.Kind() == volume.KindStageUpdates })
	d.tree()
	if n := d.committedBlobs(); n != 1 {
		t.Fatalf("staged %d blobs, want 1", n)
	}
	d.do(volume.StepMirror{Fence: d.View().Jobs(TypeRestore)[0].Fence(), Action: volume.MirrorDiscard})
	if n := d.committedBlobs(); n != 0 {
		t.Errorf("%d blobs outlast their updates", n)
	}
	d.finish(TypeRestore)
	d.wantTree(want)
}

// TestStandbySharesNoBlobs covers a standby, which could not free a part of a blob.
func TestStandbySharesNoBlobs(t *testing.T) {
	s := newSmallFiles(t)
	shares := func(b fsm.Body) bool {
		c, _ := b.(volume.StageUpdates)
		return c.SharesBlobs || b.Kind() == volume.KindExtractFiles
	}
	d := s.mirror(Options{Follow: true})
	d.runUntil(TypeRestore, func(b fsm.Body) bool { return shares(b) || d.reached(1) })
	if !d.reached(1) {
		t.Error("a standby shares blobs")
	}
}
