package volume

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// restoresInSteps checks that a small source takes several steps, and returns its copy.
func (e *dataEnv) restoresInSteps(snap SnapshotID, source cluster.Ino, name string) cluster.Ino {
	e.t.Helper()
	id := e.beginRestore(snap, source, name)
	steps := e.finishSnapshotSteps()
	if r, _ := e.view.Restore(id); r.State != Restored || steps < 2 || steps > 10 {
		e.t.Fatalf("%s: got state %d after %d steps, want it restored in 2 to 10", name, r.State, steps)
	}
	return e.named(name)
}

func TestRestoreCountsSkippedEntries(t *testing.T) {
	testtier.FullOnly(t)
	e, _ := newSnapshotEnv(t)
	for i := range 50 {
		e.create(fmt.Sprint("old", i))
	}
	want, snap := e.copyTree(e.view, cluster.RootIno).restorable(), e.snapshot("s")
	const newer = restoreStep * restoreEntryWindow
	for i := range newer {
		e.create(fmt.Sprint(i))
	}
	e.sameTree("among live entries", e.copyTree(e.view, e.restoresInSteps(snap, cluster.RootIno, "a")).restorable(), want)
	e.snapshot("later")
	for i := range newer {
		e.must("", Remove{Dir: cluster.RootIno, Name: fmt.Sprint(i)})
	}
	e.sameTree("among old versions", e.copyTree(e.view, e.restoresInSteps(snap, cluster.RootIno, "b")).restorable(), want)
	e.check()
}

func TestRestoreCountsSkippedExtents(t *testing.T) {
	testtier.FullOnly(t)
	e, set := newSnapshotEnv(t)
	const blobs, blobSize, stride = 8, 3 << 20, 3 << 10 // windows end inside the blobs
	ino := e.create("f")
	for i := range uint64(blobs) {
		c := commitOf(ino, e.blob("a", set, blobSize))
		c.Extents[0].Off = i * blobSize
		e.must("a", c)
	}
	want, snap := e.read(ino), e.snapshot("s")
	for i := range uint64(blobs) {
		c := CommitExtents{Ino: ino}
		for off := i * blobSize; off < (i+1)*blobSize; off += stride {
			c.Extents = append(c.Extents, inline(off, []byte{1}))
		}
		e.must("a", c)
	}
	if !bytes.Equal(e.read(e.restoresInSteps(snap, ino, "copy")), want) {
		t.Error("the copy differs from the snapshot")
	}
	e.check()
}
