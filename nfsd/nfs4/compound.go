package nfs4

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// ServeRPC executes a NULL or COMPOUND call.
func (p *Program) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	switch call.Procedure {
	case proto.ProcNull:
		if p.Lost() {
			return shared.Drop(call)
		}
		return oncrpc.Success
	case proto.ProcCompound:
		arrived := time.Since(lapEpoch)
		return p.shared.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
			c := p.pool.Get().(*compound)
			c.arrived = arrived
			stat, pause, fenced := c.serve(call, reply)
			if fenced {
				p.lose()
			}
			return stat, pause
		})
	}
	return oncrpc.ProcUnavail
}

// nobody is the user and group id of anonymous callers.
const nobody = 65534

// A compound is a COMPOUND being executed.
type compound struct {
	p     *Program
	fs    vfs.FS
	call  *oncrpc.Call
	args  xdr.Decoder // a copy of d from before the first operation
	d     *xdr.Decoder
	e     *xdr.Encoder
	req   vfs.Request
	minor uint32
	ops   uint32 // the number of operations in the request
	index uint32 // of the operation being executed

	cur, saved          vfs.File
	hasCur, hasSaved    bool
	sid, savedSid       state.Stateid // current and saved stateid (RFC 8881 §16.2.3.1.2)
	hasSid, hasSavedSid bool
	attr                vfs.Attr // the attributes of cur; valid if attrOK
	attrOK              bool

	exportState
	note auditNote

	layout  *pnfs.Handle  // set while the current file handle is from a layout
	arrived time.Duration // since lapEpoch, before any wait for the serving lease

	keepBody     bool // the operation's result has a body although it failed
	fenced       bool // an operation was refused since another front-end serves the identity
	weak         bool // the credential's flavor is not allowed
	fresh        bool // a file was opened: its attributes are not withheld
	repeatWhole  bool // the client must repeat the whole request; see failSequence
	restoreTried bool // the operation has already tried to restore its stateid

	// origin is the request's idempotency key in the file system. replay says that a previous
	// front-end may have executed the request.
	origin vfs.Origin
	replay bool
	salt   [36]byte

	four request40 // NFSv4.0 only

	client  *state.Client
	session *state.Session
	slot    uint32
	inSlot  bool // between Session.Begin and Session.End
	cache   bool // sa_cachethis
	limit   int  // the maximum size of the reply, in bytes

	places     places.Ticket
	occupant   state.Occupant
	repeatable bool // see makeRepeatable
	postponed  bool // takePlaces has left it to shared.Identity.Postpone

	statusFlags   uint32   // of SEQUENCE
	statusFlagsAt xdr.Mark // their offset in the reply

	handle [vfs.MaxHandle]byte
	flat   func() []byte
}

func newCompound(p *Program) *compound {
	c := &compound{p: p, fs: p.fs}
	c.flat = c.flatten // cached, because a method value allocates
	return c
}

// flatten returns a contiguous copy of the encoded reply, without the RPC header.
func (c *compound) flatten() []byte {
	return c.e.AppendTo(nil)[len(c.e.Prefix()):]
}

// maxTag bounds a COMPOUND's tag, in bytes.
const maxTag = 1024

// serve executes a COMPOUND. fenced reports that another front-end serves the identity.
func (c *compound) serve(call *oncrpc.Call, reply *xdr.Encoder) (stat oncrpc.AcceptStat, pause exports.Pause, fenced bool) {
	defer c.done()
	c.call, c.d, c.e = call, call.Args, reply
	tag := c.d.Opaque(maxTag)
	c.minor = c.d.Uint32()
	c.ops = c.d.Uint32()
	if c.d.Err() != nil {
		return oncrpc.GarbageArgs, exports.Pause{}, false
	}
	c.args = *c.d
	final := c.e.Reserve32()
	c.e.Opaque(tag)
	results := c.e.Len()
	count := c.e.Reserve32()
	if c.minor > 2 {
		c.e.PutUint32At(final, uint32(proto.ErrMinorVersMismatch))
		return oncrpc.Success, exports.Pause{}, false
	}
	c.credential()
	c.limit = minReply
	if c.minor == 0 && c.p.v40.begin(c) {
		return oncrpc.Success, exports.Pause{}, false
	}
	st := proto.OK
	lap := c.p.cfg.Meter.begin()
	for c.index = 0; c.index < c.ops && st == proto.OK; c.index++ {
		op := proto.Op(c.d.Uint32())
		if c.index == 0 && op == proto.OpSequence && c.minor > 0 && c.d.Err() == nil {
			var again bool
			st, again = c.sequence()
			lap.end(op, st)
			if again {
				return oncrpc.Success, exports.Pause{}, false // the whole cached reply is already encoded
			}
			continue
		}
		c.req.SetOrigin(c.at.Origin(c.origin), c.replay)
		c.req.SetOp(c.index)
		st = c.operation(op)
		lap.end(op, st)
	}
	c.trace(lap.slowest)
	c.keepLimitedLease()
	if c.fenced {
		return oncrpc.SystemErr, exports.Pause{}, true
	}
	if c.postponed {
		return c.p.shared.Postpone(call, c.cur.Volume), exports.Pause{}, false
	}
	if c.repeatWhole && c.minor == 0 { // without SEQUENCE, only a lost reply makes the client repeat the same request
		return shared.Drop(call), exports.Pause{}, false
	}
	c.e.PutUint32At(final, uint32(st))
	if c.repeatWhole {
		c.failSequence(results, st)
		return oncrpc.Success, c.pause, false
	}
	c.e.PutUint32At(count, c.index)
	c.postponeRebind()
	if c.minor == 0 {
		c.p.v40.end(c)
	}
	c.end()
	return oncrpc.Success, c.pause, false
}

// minReply limits the size of a reply outside a session, in bytes.
const minReply = 4096

// credential initializes the request's user and its view of the exports from the call.
func (c *compound) credential() {
	cred := vfs.Cred{UID: nobody, GID: nobody}
	if a := c.call.Cred.Sys; a != nil {
		cred = vfs.Cred{UID: a.UID, GID: a.GID, GIDs: a.GIDs}
	} else if g := c.call.Cred.GSS; g != nil {
		cred = vfs.Cred{UID: g.UID, GID: g.GID, GIDs: g.GIDs}
	}
	c.view, c.user = c.p.guard.View(c.call), cred
	c.req.Reset(c.call.Context(), cred)
	c.req.SetTrace(c.call.Trace)
}

// operation executes one operation and encodes its result.
func (c *compound) operation(op proto.Op) proto.Status {
	if c.d.Err() != nil {
		op = proto.OpIllegal // its number could not be decoded
		c.e.Uint32(uint32(op))
		c.e.Uint32(uint32(proto.ErrBadxdr))
		return proto.ErrBadxdr
	}
	o := lookupOp(op, c.minor)
	if o == nil {
		c.e.Uint32(uint32(proto.OpIllegal))
		c.e.Uint32(uint32(proto.ErrOpIllegal))
		return proto.ErrOpIllegal
	}
	c.e.Uint32(uint32(op))
	mark := c.e.Reserve32()
	body := c.e.Len()
	c.keepBody, c.restoreTried = false, false
	c.beginAudit(o)
	st := c.allowed(o)
	if st == proto.OK {
		st = c.checkPresent(op, o.flags)
	}
	if c.weak && st == proto.OK && c.tooWeak(op) {
		st = proto.ErrWrongsec
	}
	if st == proto.OK && c.delayForUser(op) {
		st = proto.ErrDelay
	}
	if st == proto.OK {
		st = c.checkExport(op, o.flags)
	}
	if st == proto.OK && c.layout != nil && o.flags&needCur != 0 {
		st = c.checkDirectOp(op)
	}
	if st == proto.OK && c.refusesData(op) {
		st = c.refuse(c.at.Limiter())
	}
	if st != proto.OK && c.note.on {
		c.noteRefusedNames(op)
		c.audit(o, st, false)
	}
	if st == proto.OK {
		args := c.d.Offset()
		st = c.unlessUndecided(c.execute(op, o))
		if c.note.on {
			c.audit(o, st, true)
		}
		if l := c.at.Limiter(); st == proto.OK && c.refusesRequest(l, op) {
			st = c.refuseRequest(l)
		} else if l != nil {
			c.charge(l, op, c.d.Offset()-args+c.e.Len()-body)
		}
		if st == statusFenced {
			st, c.fenced = proto.ErrDelay, true
		}
		if c.d.Err() != nil {
			st = proto.ErrBadxdr
		}
		if c.weak && st == proto.OK {
			st = c.wrongSec(op)
		}
		if c.e.Len() > c.limit {
			st, c.keepBody = c.tooBig(), false
		}
	}
	if st == proto.ErrDelay {
		c.view.NoteDelay()
	}
	if st != proto.OK && c.layout != nil {
		st = c.refuseDirect(st)
	}
	if st != proto.OK && !c.keepBody {
		c.e.Truncate(body)
		if op == proto.OpSetattr {
			encodeBitmap(c.e, bitmap{}) // its result has attrsset, also after an error
		}
	}
	c.e.PutUint32At(mark, uint32(st))
	return st
}

// plain clears the origin for the rest of this operation, so that the file system executes its
// calls without looking for stored results. Those calls must be idempotent.
func (c *compound) plain() { c.req.SetOrigin(vfs.Origin{}, false) }

// newSalt returns bytes that identify the request and the operation, for deriving stateids.
func (c *compound) newSalt() []byte {
	b := append(c.salt[:0], c.origin.Session[:]...)
	for _, v := range [...]uint32{c.origin.Slot, c.origin.Seq, c.origin.Sum, c.index} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// tooBig is the status of an operation whose result does not fit.
func (c *compound) tooBig() proto.Status {
	switch {
	case c.minor == 0:
		return proto.ErrResource
	case c.cache:
		return proto.ErrRepTooBigToCache
	}
	return proto.ErrRepTooBig
}

// allowed checks the operation's position in the COMPOUND, the file handles that it needs, and
// the space for its result.
func (c *compound) allowed(o *operation) proto.Status {
	switch {
	case o.do == nil:
		return proto.ErrNotsupp
	case c.minor == 0:
		if c.index >= maxOps40 {
			return proto.ErrResource
		}
	case c.index == 0 && o.flags&sessionless == 0:
		return proto.ErrOpNotInSession
	case c.index == 0 && c.ops > 1:
		return proto.ErrNotOnlyOp
	case c.index > 0 && o.flags&first != 0:
		return proto.ErrSequencePos
	case c.index > 0 && o.flags&alone != 0:
		return proto.ErrNotOnlyOp
	}
	switch {
	case o.flags&needCur != 0 && !c.hasCur:
		return proto.ErrNofilehandle
	case o.flags&needSaved != 0 && !c.hasSaved:
		return proto.ErrNofilehandle
	case o.flags&changes != 0:
		c.attrOK = false
		if c.e.Len()+changeReply > c.limit {
			return c.tooBig() // before anything is changed
		}
	}
	return proto.OK
}

// changeReply exceeds the size in bytes of any result of an operation with the changes flag.
const changeReply = 256

// done resets c and returns it to the pool. If the request panicked or gets no reply, done
// abandons its slot, so that a retry is not parked forever.
func (c *compound) done() {
	c.places.Release()
	if c.leaveSlot() {
		c.session.GiveUp(c.slot)
	}
	c.giveUp()
	p, flat := c.p, c.flat
	req := c.req
	req.Reset(context.Background(), vfs.Cred{}) // keep no references to the request
	*c = compound{p: p, fs: p.fs, flat: flat, req: req}
	p.pool.Put(c)
}

// end releases the request's slot, and caches the reply there for a retry.
func (c *compound) end() {
	if !c.leaveSlot() {
		return
	}
	var keep []byte
	if !c.e.HasRefs() {
		// Cache small replies even without sa_cachethis, so that a retry of a change is never
		// executed twice.
		if b := c.e.Bytes(); len(b) <= smallReply || c.cache && len(b) <= c.limit {
			keep = b
		}
	}
	c.session.End(c.slot, keep, c.flat)
	c.client.Renew(c.p.cfg.Now())
}

const smallReply = 1024

// setCur makes f the current file handle, and leaves no current stateid. f stays in the
// current export, so it must have been created or opened there; otherwise use enter.
func (c *compound) setCur(f vfs.File) {
	c.at = c.view.Child(&c.at, f)
	c.cur, c.hasCur, c.layout = f, true, nil
	c.hasSid = false
	c.attrOK = false
}

// setCurAttr is setCur for a file whose attributes are known.
func (c *compound) setCurAttr(f vfs.File, a *vfs.Attr) {
	if a.Type == cluster.TypeDirectory && f != c.at.File {
		c.at = c.view.Entry(&c.at, f, a.Type)
	}
	c.setCur(f)
	c.attr, c.attrOK = *a, true
}

// getattr returns the attributes of the current file.
func (c *compound) getattr() (*vfs.Attr, proto.Status) {
	if !c.attrOK {
		a, err := c.fs.Getattr(&c.req, c.cur)
		if err != nil {
			return nil, status(err)
		}
		c.attr, c.attrOK = a, true
		c.view.Adjust(&c.at, &c.attr)
	}
	return &c.attr, proto.OK
}

// name decodes and validates the name of a directory entry (component4).
func (c *compound) name() (string, proto.Status) {
	name, st := c.component()
	if name == "." || name == ".." {
		return "", proto.ErrBadname
	}
	return name, st
}

// changeInfo appends an atomic change_info4 (RFC 8881 §3.3.5).
func (c *compound) changeInfo(i vfs.ChangeInfo) {
	c.e.Bool(true)
	c.e.Uint64(i.Before)
	c.e.Uint64(i.After)
}

// component decodes the name of a directory entry, or that of an extended attribute without its
// namespace (RFC 8276 §6).
func (c *compound) component() (string, proto.Status) {
	b := c.d.Opaque(c.d.Remaining())
	switch {
	case c.d.Err() != nil:
		return "", proto.ErrBadxdr
	case len(b) == 0:
		return "", proto.ErrInval
	case len(b) > cluster.MaxName:
		return "", proto.ErrNametoolong
	}
	name := string(b)
	c.note.addName(name)
	return name, proto.OK
}
