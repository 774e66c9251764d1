package nfs3

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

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
