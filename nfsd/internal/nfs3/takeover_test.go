package nfs3

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// A stalledFS runs meanwhile during each Getattr.
type stalledFS struct {
	vfs.FS
	meanwhile func()
}

func (fs stalledFS) Getattr(r *vfs.Request, f vfs.File) (vfs.Attr, error) {
	fs.meanwhile()
	return fs.FS.Getattr(r, f)
}

func TestStalledCallChangesNothingAfterTakeover(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	for _, m := range r.changes(r.root, f) {
		name, dir, file := procedures[m.proc].name, *r.attr(r.root), *r.attr(f)
		r.p.id.FS = stalledFS{r.fs, r.v4.Abandon}
		equal(t, name+": RPC status", r.send(m).stat, oncrpc.SystemErr)
		r.failOver()
		equal(t, name+": directory", *r.attr(r.root), dir)
		equal(t, name+": file", *r.attr(f), file)
		r.want(statusOK, m)
	}
}
