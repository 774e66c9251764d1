package nfs4

import (
	"errors"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// exportState is the part of a compound that tracks exports.
type exportState struct {
	view        *guard.View
	user        vfs.Cred     // before squashing
	at, savedAt guard.Object // of the current and saved file handles
	revoked     bool         // at is not exported, and serves only to release state
	crossed     bool         // LOOKUP has reached at through a junction
	presented   bool         // PUTFH has set at

	charged *exports.Limiter // the last one that counted this request
	pause   exports.Pause    // by which the reply is delayed
}

// enter makes a result of the view the current file handle. A wrong flavor only sets
// c.weak, because the operation that reports it depends on what follows.
func (c *compound) enter(o guard.Object, err error) proto.Status {
	if err != nil && !errors.Is(err, guard.ErrFlavor) {
		return status(err)
	}
	c.at, c.revoked, c.crossed, c.presented = o, false, false, false
	c.setCur(o.File)
	c.weak = err != nil || !c.flavorEnabled()
	o.ActAs(&c.req, c.user)
	return proto.OK
}

// enterFound is enter for LOOKUP and LOOKUPP.
func (c *compound) enterFound(o guard.Object, attr vfs.Attr, err error) proto.Status {
	if st := status(err); st != proto.OK {
		if c.weak && st != proto.ErrDelay {
			return proto.ErrWrongsec
		}
		return st
	}
	st := c.enter(o, nil)
	c.attr, c.attrOK = attr, true
	return st
}

// enterHandle is enter for PUTFH. A client that has lost an export can still release its
// state there, which would otherwise block others for as long as it renews its lease.
func (c *compound) enterHandle(h guard.Handle) proto.Status {
	o, err := c.view.Enter(&c.req, h)
	if status(err) == proto.ErrDelay || c.unresolvedUser() {
		// After DELAY from PUTFH the client sends a new request, which would not find the stored results of this one.
		c.repeatWhole = o.File == h.File && c.mayHaveExecutedAt(&o, o.File)
		return proto.ErrDelay
	}
	st := c.enter(o, err)
	if st == proto.ErrStale && releases(c.following()) {
		st = c.enter(guard.Object{Handle: h}, nil)
		c.revoked = true
	}
	c.presented = true
	if st != proto.OK {
		return st
	}
	return c.takePlaces()
}

func releases(op proto.Op) bool {
	return op == proto.OpClose || op == proto.OpLocku || op == proto.OpDelegreturn || op == proto.OpLayoutreturn
}

// checkExport says whether the exports allow an operation. OPEN checks for itself, so that
// a refusal advances an NFSv4.0 owner's sequence number.
func (c *compound) checkExport(op proto.Op, flags int) proto.Status {
	if flags&needCur == 0 {
		return c.checkHost(op)
	}
	if c.revoked && !releases(op) {
		return proto.ErrStale
	}
	if flags&modifies != 0 && c.at.ChangeWaits(c.user) {
		return c.awaitRule()
	}
	if flags&modifies != 0 && c.at.ReadOnly() {
		return proto.ErrRofs
	}
	if c.at.Pseudo() && (op == proto.OpGetxattr || op == proto.OpListxattrs) && c.cur != vfs.Root {
		return proto.ErrAccess
	}
	switch {
	case flags&needSaved == 0:
	case (op == proto.OpRename || op == proto.OpLink) && !c.at.SameExport(&c.savedAt):
		return proto.ErrXdev
	case c.savedAt.Refusal() != nil: // COPY and CLONE cannot return WRONGSEC
		return proto.ErrAccess
	}
	return proto.OK
}

// awaitRule delays a change that depends on an undecided export rule. Another front-end may have executed it; see enterHandle.
func (c *compound) awaitRule() proto.Status {
	c.repeatWhole = c.mayHaveExecutedAt(&c.at, c.cur)
	return proto.ErrDelay
}

// unlessUndecided turns a lack of permission into DELAY, if an undecided export rule would not squash the caller.
func (c *compound) unlessUndecided(st proto.Status) proto.Status {
	if (st == proto.ErrAccess || st == proto.ErrPerm) && c.at.MayTrust(c.user) {
		return proto.ErrDelay
	}
	return st
}

// checkHost guards the operations that create or change client records.
func (c *compound) checkHost(op proto.Op) proto.Status {
	switch op {
	case proto.OpExchangeID, proto.OpSetclientid, proto.OpBackchannelCtl:
		return status(c.admit())
	case proto.OpCreateSession, proto.OpSetclientidConfirm:
		if err := c.admit(); err != nil {
			return status(err)
		}
		fallthrough
	case proto.OpBindConnToSession, proto.OpDestroySession, proto.OpDestroyClientid:
		if c.view.Untrusted() {
			return proto.ErrAccess
		}
		args := *c.d // they start with a client id, as does a session id
		if client := c.p.state.Client(args.Uint64()); client != nil {
			return status(c.view.ActFor(client.Peer))
		}
	}
	return proto.OK
}

// checkClient40 takes the status of finding c.client, and refuses another host's client.
func (c *compound) checkClient40(st proto.Status) proto.Status {
	if st == proto.OK {
		if st = status(c.view.ActFor(c.client.Peer)); st != proto.OK {
			c.client = nil
		}
	}
	return st
}

// checkReadOnlyOpen checks an OPEN in a read-only export or a pseudo-directory.
func (c *compound) checkReadOnlyOpen(a *openArgs) proto.Status {
	switch {
	case a.create && a.mode != proto.Unchecked:
		return proto.ErrRofs
	case a.access&proto.ShareAccessWrite != 0, a.truncates():
		return c.refuseWriter(a)
	case a.name == "", !a.create && !c.at.Pseudo():
		return a.nameSt
	}
	_, _, err := c.view.Lookup(&c.req, &c.at, a.name)
	switch st := status(err); {
	case st == proto.ErrNoent && a.create:
		return proto.ErrRofs
	case st != proto.OK && st != proto.ErrWrongsec:
		return st
	case c.at.Pseudo():
		return proto.ErrIsdir
	}
	a.create = false // O_RDONLY|O_CREAT of an existing file
	return proto.OK
}

// refuseWriter returns the error of an OPEN that would change something read-only. Linux sends one for any
// name that it has not cached, so a symbolic link, device or FIFO gets the error that makes it open that itself.
func (c *compound) refuseWriter(a *openArgs) proto.Status {
	if a.name == "" || a.nameSt != proto.OK {
		return proto.ErrRofs
	}
	_, attr, err := c.view.Lookup(&c.req, &c.at, a.name)
	switch {
	case status(err) == proto.ErrDelay:
		return proto.ErrDelay
	case err == nil && openable(attr.Type) == proto.ErrSymlink:
		return proto.ErrSymlink
	}
	return proto.ErrRofs
}

// checkSource checks the source of a COPY or CLONE with the credential of its own export.
func (c *compound) checkSource(p *pair) proto.Status {
	c.savedAt.ActAs(&c.req, c.user)
	st := c.checkIO(p.src, c.saved, proto.ShareAccessRead)
	c.at.ActAs(&c.req, c.user)
	return st
}

// scopeOf returns the scope in the client's handle of f: the current file, or one being opened in it.
func (c *compound) scopeOf(f vfs.File) vfs.File { return c.view.Child(&c.at, f).Scope }

// handleOf encodes a handle for a callback.
func (p *Program) handleOf(f, scope vfs.File) []byte {
	return p.guard.AppendHandle(nil, guard.Handle{File: f, Scope: scope})
}
