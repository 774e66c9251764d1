package nfs3

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

type revalidationCounter struct {
	vfs.FS
	calls *int
}

func (fs revalidationCounter) Revalidated(vfs.File, vfs.Attr) { *fs.calls++ }

// TestGetattrRevalidates checks that the file system learns of GETATTR for a regular file, which may be an open.
func TestGetattrRevalidates(t *testing.T) {
	r, calls := newRig(t), 0
	f := r.create("f", 0o644)
	r.p.id.FS = revalidationCounter{r.fs, &calls}
	r.attr(r.root)
	r.attr(f)
	equal(t, "revalidations", calls, 1)
}

// TestLookupRevalidates checks the same for LOOKUP, which replaces that GETATTR if the directory has changed.
func TestLookupRevalidates(t *testing.T) {
	r, calls := newRig(t), 0
	r.create("f", 0o644)
	r.mkdir("d")
	r.p.id.FS = revalidationCounter{r.fs, &calls}
	r.lookup(r.root, "d")
	r.lookup(r.root, "f")
	equal(t, "revalidations", calls, 1)
}
