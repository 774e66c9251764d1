package node

import (
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestFilesOfARemovedTreeAreStale uses files by their handles after `hawser rm`, as a client with cached names does. Only
// a file that is open or has a name outside the tree may still be usable, until an undo brings all of them back.
func TestFilesOfARemovedTreeAreStale(t *testing.T) {
	ns := startJunctions(t)
	dir, handles := ns.mkdir("/main", "run"), map[string]client.FH{}
	for _, name := range []string{"plain", "linked inside", "linked outside", "open"} {
		f, err := ns.nfs.CreateFile(within(t), dir, name, 0o666)
		ns.is(name, err, nil)
		if handles[name] = ns.walk("/main/run/" + name); name != "open" {
			ns.is(name, f.Close(within(t)), nil)
		}
	}
	for name, to := range map[string]client.FH{"linked inside": dir, "linked outside": ns.walk("/main")} {
		_, err := ns.nfs.Link(within(t), handles[name], to, "link")
		ns.is(name, err, nil)
	}
	wantStale := func(stale map[string]error) {
		t.Helper()
		for name, fh := range handles {
			_, err := ns.nfs.Getattr(within(t), fh, proto.AttrSize)
			ns.is("GETATTR of "+name, err, stale[name])
			r, err := ns.nfs.Do(within(t), client.NewCompound().PutFH(fh).Write(client.Stateid{}, 0, []byte("new"), proto.FileSync))
			ns.is(name, err, nil)
			ns.is("WRITE to "+name, r.Err(), stale[name])
		}
	}
	run := api.NewFilePath("/main/run")
	_, err := ns.RemoveTree(within(t), api.RemoveTreeRequest{FilePath: run})
	ns.is("the removal", err, nil)
	wantStale(map[string]error{"plain": proto.ErrStale, "linked inside": proto.ErrStale})
	_, err = ns.UndoRemoval(within(t), api.RemovalRequest{FilePath: run})
	ns.is("the undo", err, nil)
	wantStale(nil)
}
