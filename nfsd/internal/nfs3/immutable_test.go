package nfs3

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// sealRoot seals a small volume. A seal's ID is the index of its first command, so no command of the front-end may come between.
func (g *group) sealRoot() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.applyAll([]fsm.Body{volume.BeginSeal{Dir: cluster.RootIno}, volume.AdvanceSeal{ID: g.Applied() + 1}})
}

// TestFIFOUnderSeal seals a tree with a FIFO. Writing to that changes nothing on the server, so ACCESS must still allow it.
func TestFIFOUnderSeal(t *testing.T) {
	r := newRig(t)
	fifo := r.ok(procMknod, r.root, "fifo", 7, noAttrs).opaque
	r.group.sealRoot()
	equal(t, "the rights", r.ok(procAccess, fifo, int(vfs.AccessModify)).numbers[0], uint64(vfs.AccessModify))
}

// A client that may open a sealed file for writing learns only at close that its data is lost.
func TestAccessUnderSeal(t *testing.T) {
	r := newRig(t)
	const change = vfs.AccessModify | vfs.AccessExtend | vfs.AccessDelete
	writable := func() bool { return r.ok(procAccess, r.root, int(change)).numbers[0] != 0 }
	equal(t, "writable at first", writable(), true)
	r.group.do(volume.BeginSeal{Dir: cluster.RootIno})
	equal(t, "writable under the seal", writable(), false)
	r.want(errRofs, r.message(procMkdir, r.root, "new", withMode(0o777)))
}

// TestCreateOfReadOnlyName opens names with O_CREAT as Linux 7.2 does, in a read-only export and in a sealed tree. An
// existing name must get the status after which Linux opens it by itself, unless the call would truncate a file.
func TestCreateOfReadOnlyName(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		r := newRig(t)
		r.ok(procMknod, r.root, "fifo", 7, noAttrs)
		r.create("f", 0o666)
		if sealed {
			r.group.sealRoot()
		} else {
			r.export(vfs.Root, "ro")
		}
		r.want(errExist, r.message(procCreate, r.root, "fifo", 0, withSize(0)))
		r.want(errExist, r.message(procCreate, r.root, "f", 0, noAttrs))
		r.want(errRofs, r.message(procCreate, r.root, "f", 0, withSize(0)))
		r.want(errRofs, r.message(procCreate, r.root, "new", 0, noAttrs))
	}
}
