package nfs3

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/internal/capability"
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
	r.p.id.FS = capability.Resolve(revalidationCounter{r.fs, &calls})
	r.attr(r.root)
	r.attr(f)
	equal(t, "revalidations", calls, 1)
}
