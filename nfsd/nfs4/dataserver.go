package nfs4

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the pNFS data server: the role of any identity while the current file
// handle is from a layout. Linux repeats a refused request at the metadata server, so a
// data server can refuse whatever it cannot verify.

// directWriteTimeout limits how long a data server tries to store a WRITE. It is shorter
// than the minute after which Linux can abandon a silent connection.
const directWriteTimeout = 30 * time.Second

// mayHaveLayout reports whether the client may use data servers for the current file.
func (c *compound) mayHaveLayout(access uint32) bool {
	return c.at.PNFS() && c.client != nil && c.client.MayHaveLayout(access)
}

// enterLayout is PUTFH of a layout's handle.
func (c *compound) enterLayout(b []byte) proto.Status {
	if c.session == nil {
		return proto.ErrBadhandle
	}
	layout, ok := pnfs.ParseHandle(&c.p.cfg.StateKey, c.client.Owner, b)
	if !ok {
		return proto.ErrBadhandle
	}
	handle, err := c.p.guard.ParseHandle(layout.File)
	if err != nil {
		return status(err)
	}
	st := c.enter(c.view.Enter(&c.req, handle))
	c.layout = &layout
	return st
}

// checkDirectOp says whether a layout's handle allows an operation (RFC 8881 §13.6).
func (c *compound) checkDirectOp(op proto.Op) proto.Status {
	switch {
	case op != proto.OpRead && op != proto.OpReadPlus && op != proto.OpWrite && op != proto.OpCommit:
		return proto.ErrNotsupp
	case !c.at.PNFS(), op == proto.OpWrite && c.layout.Generation == 0:
		return proto.ErrPNFSNoLayout
	}
	return proto.OK
}

// refuseDirect returns the status of a data server's failed operation. After NFS4ERR_DELAY
// Linux would sleep for 15 s instead of using the metadata server.
func (c *compound) refuseDirect(st proto.Status) proto.Status {
	c.p.cfg.Meter.directRefused.Add(1)
	if st == proto.ErrDelay || st == proto.ErrMoved {
		return proto.ErrPNFSNoLayout
	}
	return st
}

// checkDirectIO is checkIO at a data server (RFC 8881 §13.9.1).
func (c *compound) checkDirectIO(sid state.Stateid, access uint32) proto.Status {
	c.req.Fresh()
	c.req.Striped()
	var st proto.Status
	switch {
	case sid.Special():
		st = proto.ErrBadStateid
	case c.layout.Client == c.client.ID: // this identity is also the metadata server
		st = c.checkRight(sid, c.cur, access)
	default:
		if st = c.checkForeignStateid(sid, access); st == proto.OK {
			st = c.mayAccessOrOwns(c.cur, access)
		}
	}
	if st == proto.OK && access == proto.ShareAccessWrite {
		return c.undelegate(c.cur, recall.ModifyOpen)
	}
	return st
}

// checkForeignStateid checks a stateid that another identity has issued.
func (c *compound) checkForeignStateid(sid state.Stateid, access uint32) proto.Status {
	if access == proto.ShareAccessRead {
		seal, _ := c.p.sealOf(c.cur)
		if c.p.state.IssuedForReading(c.layout.Client, sid, c.cur, c.at.Scope, seal) {
			return denyStatus(c.fs.Denied(&c.req, c.cur, sid.Other, vfs.AccessRead), proto.ErrLocked)
		}
	}
	states, err := c.fs.StatesOf(&c.req, c.cur, c.layout.Client)
	if err != nil {
		return status(err)
	}
	return state.CheckRecorded(states, c.layout.Client, sid, access)
}

// writeDirect writes to the current file as a data server.
func (c *compound) writeDirect(off uint64, p []byte) (vfs.Verifier, error) {
	ctx, cancel := context.WithTimeout(c.call.Context(), c.arrived+directWriteTimeout-time.Since(lapEpoch))
	defer cancel()
	r := vfs.NewRequest(ctx, *c.req.Cred())
	r.SetOrigin(c.at.Origin(c.origin), c.replay)
	r.SetTrace(c.call.Trace)
	r.SetOp(c.index)
	r.SetClient(c.sender())
	r.SetLayout(vfs.WriteLayout{Client: c.layout.Client, Generation: c.layout.Generation})
	verifier, err := c.fs.Write(r, c.cur, off, p)
	if err == nil {
		c.p.cfg.Meter.directWritten.Add(uint64(len(p)))
	}
	return verifier, err
}
