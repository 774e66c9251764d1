package nfs4

import (
	"math"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// layoutFences keeps a WRITE that a client has abandoned at a data server from taking effect
// later. Linux repeats it at the metadata server without waiting for a LAYOUTRETURN, and
// nothing marks it as a repetition, so every WRITE there fences its range first.
type layoutFences struct {
	synced     sync.Map // set of vfs.VolumeID: the local replica has the previous front-end's layouts
	unreleased sync.Map // id to owner of the expired clients whose layouts may still be valid
}

// grantWriteLayout returns the generation of a new write layout of the current file.
func (c *compound) grantWriteLayout() (uint64, proto.Status) {
	layout, err := c.fs.GrantLayout(&c.req, c.cur, c.client.ID)
	if errno(err) == cluster.ENOENT {
		return 0, proto.ErrLayoutunavailable
	}
	return layout.Generation, status(err)
}

// expiring notes clients whose state is about to be released. They can return under a new id
// before that succeeds.
func (l *layoutFences) expiring(gone []state.Gone) {
	for i := range gone {
		if gone[i].Client != 0 {
			l.unreleased.Store(gone[i].Client, gone[i].Owner)
		}
	}
}

// released undoes expiring.
func (l *layoutFences) released(client uint64) { l.unreleased.Delete(client) }

// fenceLayouts removes a range of the current file from the client's write layouts. It
// ignores the export's options, which may have changed since the layouts were granted.
func (c *compound) fenceLayouts(off, length uint64) error {
	l := &c.p.fences
	if c.session == nil || c.cur == vfs.Root {
		return nil
	}
	end := off + min(length, math.MaxUint64-off)
	var err error
	l.unreleased.Range(func(id, owner any) bool {
		if owner.(string) == c.client.Owner {
			err = c.fenceLayoutsOf(id.(uint64), off, end)
		}
		return err == nil
	})
	if err != nil || !c.client.MayHaveLayout(proto.ShareAccessWrite) {
		return err
	}
	return c.fenceLayoutsOf(c.client.ID, off, end)
}

func (c *compound) fenceLayoutsOf(client, start, end uint64) error {
	if !c.cur.Live() {
		return nil // it has no write layouts, and States would not sync the replica
	}
	l := &c.p.fences
	if _, ok := l.synced.Load(c.cur.Volume); !ok {
		if _, err := c.fs.States(&c.req, c.cur); err != nil {
			return err
		}
		l.synced.Store(c.cur.Volume, nil)
	}
	return c.fs.FenceLayouts(&c.req, c.cur, client, start, end)
}
