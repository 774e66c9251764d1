package nfs4

import (
	"time"

	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// This file keeps a volume without a quorum from holding all of a session; see package places.

// takePlaces admits a request to the volume of the PUTFH with which it begins. The refusal comes from PUTFH,
// because Linux keeps the slot after NFS4ERR_DELAY from SEQUENCE. A signal can then fail the system call
// (see refuseRequest), so only a request without a place is refused.
func (c *compound) takePlaces() proto.Status {
	begins := c.index == 0 || c.index == 1 && c.inSlot
	if !begins {
		return proto.OK
	}
	if transfersData(c.following()) && c.onlyReads() {
		c.makeRepeatable() // it can be refused at any time, so it needs no place
		return proto.OK
	}
	writes := c.following() == proto.OpWrite
	if c.minor == 0 && writes && c.p.shared.MayLackResults(c.cur.Volume) {
		c.replay = true
	}
	if c.inSlot {
		c.occupant = state.Occupant{Volume: c.cur.Volume, Arrived: c.arrived}
		c.session.Occupy(c.slot, &c.occupant)
		c.places.Need(c.session.Places, 1)
	}
	if c.p.shared.TakePlaces(c.call, &c.places, c.cur.Volume) {
		if !c.places.Complete() && c.onlyReads() {
			c.makeRepeatable() // a LOOKUP can lead to another volume
		}
		return proto.OK
	}
	if c.p.shared.Refuses(c.kind(), c.cur.Volume, c.at.Origin(c.origin)) {
		return proto.ErrDelay
	}
	if writes { // it keeps its slot or XID, and so its stored result, but its data waits in the client
		c.repeatWhole, c.postponed = true, c.minor == 0
		return proto.ErrDelay
	}
	return proto.OK
}

// kind classifies the remaining operations for shared.Identity.Refuses.
func (c *compound) kind() shared.RequestKind {
	switch {
	case c.onlyReads():
		return shared.Read
	case !c.replay:
		return shared.NewChange
	case c.minor == 2 && c.following() == proto.OpPutfh: // as in a COPY
		return shared.ReplayElsewhere
	}
	return shared.PossibleReplay
}

// makeRepeatable lets all remaining operations fail with vfs.ErrNoQuorum.
func (c *compound) makeRepeatable() {
	c.repeatable = true
	c.req.SetRepeatable(true)
}

// onlyReads reports whether the remaining operations are known to change nothing. The current operation's
// arguments must have been decoded.
func (c *compound) onlyReads() bool {
	d := *c.d
	for i := c.index + 1; i < c.ops && d.Err() == nil; i++ {
		switch proto.Op(d.Uint32()) {
		case proto.OpGetfh, proto.OpLookupp, proto.OpReadlink:
		case proto.OpAccess:
			d.Uint32()
		case proto.OpGetattr:
			decodeBitmap(&d)
		case proto.OpLookup, proto.OpGetxattr:
			d.Opaque(d.Remaining())
		case proto.OpRead, proto.OpReadPlus:
			state.DecodeStateid(&d)
			d.Skip(8 + 4) // the offset and the count
		case proto.OpReaddir:
			d.Skip(8 + 8 + 4 + 4) // the cookie, its verifier and two counts
			decodeBitmap(&d)
		default:
			return false
		}
	}
	return d.Err() == nil
}

// awaitSlot returns what a parked request receives from its slot, or false if the server is closing.
//
// When a program is killed, Linux abandons its request and uses the slot again, perhaps for another volume.
// That next request does not wait for a predecessor whose volume has lost its quorum.
func (c *compound) awaitSlot(s *state.Session, slot, seq uint32, parked <-chan []byte) ([]byte, bool) {
	ctx := c.call.Context()
	for {
		select {
		case reply := <-parked:
			return reply, true
		case <-ctx.Done():
			return nil, false
		case <-time.After(shared.PlaceWait):
		}
		if volume, ok := s.Abandoned(slot, seq); ok && c.fs.LostQuorum(ctx, volume) {
			s.Displace(slot, seq)
		}
	}
}

// leaveSlot reports whether the request still has its slot. If so, the caller must release the slot.
func (c *compound) leaveSlot() bool {
	had := c.inSlot
	c.inSlot = false
	return had && c.session.Vacate(c.slot, &c.occupant)
}

// postponeRebind removes the reply's demand for a back channel while another request of the session may be
// stuck. Linux sends nothing more until all its requests have ended, and only then binds a connection.
// If no request is stuck, the oldest one soon carries the demand.
func (c *compound) postponeRebind() {
	const demand = proto.Seq4StatusCBPathDown | proto.Seq4StatusCBPathDownSession | proto.Seq4StatusBackchannelFault
	if c.statusFlags&demand == 0 {
		return
	}
	mayBeStuck := func(o *state.Occupant) bool {
		// After a failover, the repeated requests arrive in any order.
		return o != &c.occupant && (o.Arrived < c.arrived || !c.p.shared.CaughtUp(o.Volume))
	}
	if c.session.AnyOccupant(mayBeStuck) {
		c.statusFlags &^= demand
		c.e.PutUint32At(c.statusFlagsAt, c.statusFlags)
	}
}
