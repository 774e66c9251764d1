package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A client with a layout can switch between the metadata server and the data servers at
// any request. This file keeps the metadata server's dirty data for relaxed files, which
// the data servers cannot see, from affecting such a client.

// mayHaveLayout reports whether the client may use data servers for the current file.
func (c *compound) mayHaveLayout(access uint32) bool {
	return c.p.striper != nil && c.at.PNFS() && c.client != nil && c.client.MayHaveLayout(access)
}

// mayWriteDirectly reports whether a data server may accept the client's WRITE of the current file. That needs
// the record of a write layout. The caller has called fenceLayouts, so the local replica also has the records
// from before a failover.
//
// Below level 9, a flush can still overwrite what another node has committed just before. A client with any
// write layout then keeps the stable writes that protect it from that.
func (c *compound) mayWriteDirectly() bool {
	if !c.mayHaveLayout(proto.ShareAccessWrite) {
		return false
	}
	layouts := c.p.fs.Layouts
	return layouts == nil || !c.p.atLevel(cluster.Level9) || layouts.MayHaveWriteLayout(c.cur, c.client.ID)
}

// beginLayout commits the current file's dirty data before a layout is granted. A write layout is recorded and
// the client is marked first, so that either this commit or writeMounted covers a concurrent WRITE.
func (c *compound) beginLayout(write bool) proto.Status {
	access := uint32(proto.ShareAccessRead)
	if write {
		access = proto.ShareAccessBoth
	}
	c.client.NoteLayout(access)
	return c.publish(c.cur)
}

// publish commits f's dirty data. Only a temporary failure is an error: after any other
// the data is discarded, which the write verifier reports.
func (c *compound) publish(f vfs.File) proto.Status {
	if _, err := c.fs.Commit(&c.req, f); status(err) == proto.ErrDelay {
		return proto.ErrDelay
	}
	return proto.OK
}

// writeMounted writes to the current file without a layout. It buffers nothing for a client
// that can write that file at data servers, because a later flush would overwrite newer data.
func (c *compound) writeMounted(off uint64, p []byte, how vfs.Stability) (vfs.Stability, vfs.Verifier, error) {
	if c.mayWriteDirectly() {
		how = vfs.FileSync
	}
	done, verifier, err := c.fs.Write(&c.req, c.cur, off, p, shared.Stability(c.call, how))
	if err == nil && done == vfs.Unstable && c.mayWriteDirectly() {
		_, err = c.fs.Commit(&c.req, c.cur)
	}
	return done, verifier, err
}

// noteSize records a file whose size, as the client is shown it, may include other clients'
// dirty data. Linux would read that range from a data server as zeros.
func (c *compound) noteSize(s *subject) {
	if s.attr.Size >= layoutThreshold && s.attr.Class.Consistency == cluster.Relaxed && c.mayHaveLayout(proto.ShareAccessRead) {
		c.unpublished = append(c.unpublished, s.file)
	}
}

// publishSizes commits the files that noteSize recorded, before the reply is sent.
func (c *compound) publishSizes() proto.Status {
	for _, f := range c.unpublished {
		if st := c.publish(f); st != proto.OK {
			return st
		}
	}
	c.unpublished = nil
	return proto.OK
}
