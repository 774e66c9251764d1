package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// rpcHeader is the size of an RPC reply's header, which the limits of a
// channel include (RFC 8881 §18.36.3).
const rpcHeader = 24

// sequenceResult is the size of SEQUENCE's result after its status, in bytes.
const sequenceResult = 16 + 5*4

// sequence executes SEQUENCE as the first operation (RFC 8881 §18.46). again reports that the
// request is a retry, and that its whole reply has been encoded.
func (c *compound) sequence() (st proto.Status, again bool) {
	c.e.Uint32(uint32(proto.OpSequence))
	mark := c.e.Reserve32()
	var id state.SessionID
	copy(id[:], c.d.FixedOpaque(len(id)))
	seq := c.d.Uint32()
	slot := c.d.Uint32()
	c.d.Uint32() // sa_highest_slotid: the table of slots does not shrink
	cache := c.d.Bool()
	if c.d.Err() != nil {
		st = proto.ErrBadxdr
	} else {
		st, again = c.begin(&id, slot, seq, cache)
	}
	if again {
		return st, true
	}
	c.e.PutUint32At(mark, uint32(st))
	if st != proto.OK {
		return st, false
	}
	s := c.session
	c.client = s.Client
	c.req.SetMachine(c.client.Owner, c.p.cfg.Identity)
	c.limit = int(s.Fore.MaxResponse) - rpcHeader
	if c.cache = cache; cache {
		c.limit = min(c.limit, int(s.Fore.MaxCached)-rpcHeader)
	}
	high := s.HighestSlot()
	c.e.FixedOpaque(id[:])
	c.e.Uint32(seq)
	c.e.Uint32(slot)
	c.e.Uint32(high)
	c.e.Uint32(high)
	flags := channelOf(s).status()
	if c.client.Revoked() {
		flags |= c.p.state.Revoked(s, slot, seq, c.p.cfg.Now())
		if c.ops == 1 {
			c.p.state.Renewing(s, slot)
		}
	}
	c.statusFlags, c.statusFlagsAt = flags, c.e.Reserve32()
	c.e.PutUint32At(c.statusFlagsAt, flags)
	return proto.OK, false
}

// begin starts the request on its slot. It waits while the slot is busy with the same request or
// the previous one.
func (c *compound) begin(id *state.SessionID, slot, seq uint32, cache bool) (proto.Status, bool) {
	s := c.p.state.Session(id)
	switch {
	case s == nil:
		return proto.ErrBadsession, false
	case c.ops > s.Fore.MaxOps:
		return proto.ErrTooManyOps, false
	case c.d.Offset()+c.d.Remaining() > int(s.Fore.MaxRequest):
		return proto.ErrReqTooBig, false
	case c.ops > 1 && c.call.Cred.GSS != nil && c.unresolvedUser():
		// The slot stays unused, so the retry is the same request. A lone
		// SEQUENCE needs no user and still renews the lease. With AUTH_SYS, PUTFH is delayed instead.
		return proto.ErrDelay, false
	}
	if err := c.view.ActFor(s.Client.Peer); err != nil {
		return status(err), false
	}
	// If the result of SEQUENCE does not fit, the slot must not change (RFC 8881 §18.46.3).
	switch size := rpcHeader + c.e.Len() + sequenceResult; {
	case size > int(s.Fore.MaxResponse):
		return proto.ErrRepTooBig, false
	case cache && size > int(s.Fore.MaxCached):
		return proto.ErrRepTooBigToCache, false
	}
	print := state.Fingerprint{UID: c.req.Cred().UID, Ops: c.ops, Security: c.view.Security()}
	if c.call.Cred.GSS != nil {
		print.UID = c.principal().UID // never replay another principal's reply
	}
	for {
		outcome, st, reply, wait := s.Begin(slot, seq, print)
		switch outcome {
		case state.Refuse:
			return st, false
		case state.Fresh, state.Maybe:
			c.session, c.slot, c.inSlot = s, slot, true
			c.origin = vfs.Origin{Session: *id, Slot: slot, Seq: seq, Ordered: true}
			c.replay = outcome == state.Maybe
			s.Client.Renew(c.p.cfg.Now())
			return proto.OK, false
		case state.Park:
			var open bool
			reply, open = c.awaitSlot(s, slot, seq, wait)
			if !open {
				return proto.ErrDelay, false // the server is closing, and so is the connection
			}
			if reply == nil {
				continue
			}
		}
		s.Client.Renew(c.p.cfg.Now())
		c.encodeCached(reply)
		return proto.OK, true
	}
}

// failSequence replaces the array of results, which starts at the given offset, with the error
// st from SEQUENCE. The client then sends the same request again, here or to the next
// front-end. compound.done gives up the slot, so the repetition is treated as after a lost reply.
func (c *compound) failSequence(results int, st proto.Status) {
	c.e.Truncate(results)
	c.e.Uint32(1)
	c.e.Uint32(uint32(proto.OpSequence))
	c.e.Uint32(uint32(st))
}

// sequenceLate is SEQUENCE in any position but the first. allowed normally refuses it earlier.
func (c *compound) sequenceLate() proto.Status { return proto.ErrSequencePos }
