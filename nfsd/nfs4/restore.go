package nfs4

import (
	"slices"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// restoreUnknown restores the client's state of f if *st is state.Unknown, at most once per
// operation. It reports whether the caller should retry. Otherwise *st is the status to return.
func (c *compound) restoreUnknown(st *proto.Status, sid state.Stateid, f vfs.File) bool {
	if *st != state.Unknown || c.restoreTried {
		return false
	}
	c.restoreTried = true
	if got := c.restoreFile(f, sid); got != proto.OK {
		*st = got
		return false
	}
	return true
}

// wireStatus replaces state.Unknown with a status that can be sent.
func (c *compound) wireStatus(st proto.Status) proto.Status {
	if st == state.Unknown {
		return proto.ErrBadStateid
	}
	return st
}

// restoreFile restores the client's recorded state of f, and the read-only open sid unless that
// is zero.
func (c *compound) restoreFile(f vfs.File, sid state.Stateid) proto.Status {
	c.req.Fresh() // the read must include all changes from before the failover
	states, err := c.fs.StatesOf(&c.req, f, c.client.ID)
	if err != nil {
		return status(err)
	}
	l := state.Lesson{File: f, States: states}
	if slices.ContainsFunc(states, func(s vfs.State) bool { return s.Client == c.client.ID && s.Kind == vfs.StateLock }) {
		if l.Locks, err = c.fs.Locks(&c.req, f, c.client.ID); err != nil {
			return status(err)
		}
	}
	// Hold the file before its opens become visible, because another request may close one at
	// once.
	if err := c.fs.Open(&c.req, f); err != nil {
		return status(err)
	}
	n := c.p.state.Learn(c.client, &l, sid)
	c.p.state.NoteUnrestorable(c.client, sid)
	for ; n > 1; n-- {
		if err := c.fs.Open(&c.req, f); err != nil {
			c.p.log.Warn("failed to restore a client's open file", "client", c.client.Owner, "err", err)
		}
	}
	if n == 0 {
		c.fs.Close(f)
	}
	return proto.OK
}

// yield expires a conflicting client if its lease has ended. It reports whether the caller
// should retry.
func (c *compound) yield(holder uint64) bool { return c.p.yield(c.call.Context(), holder) }
