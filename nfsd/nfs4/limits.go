package nfs4

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// This file applies the exports' rate limits to a COMPOUND.

// maxLimitedSilence is how long a limited client may be unable to renew its lease, because delayed
// replies hold all its slots.
const maxLimitedSilence = oncrpc.MaxThrottle + 5*time.Second

// charge counts an operation, with size bytes of arguments and results, against the export's limits.
func (c *compound) charge(l *exports.Limiter, op proto.Op, size int) {
	requests := 0
	if l != c.charged {
		c.charged, requests = l, 1
	}
	if !transfersData(op) {
		size = 0
	}
	if requests+size > 0 {
		c.addPause(l.Charge(c.user.UID, requests, size))
	}
}

func transfersData(op proto.Op) bool {
	return op == proto.OpRead || op == proto.OpReadPlus || op == proto.OpWrite
}

// execute runs an operation. The totals of bandwidth expect its data meanwhile.
func (c *compound) execute(op proto.Op, o *operation) proto.Status {
	if transfersData(op) {
		l, uid, size := c.at.Limiter(), c.user.UID, c.dataSize(op)
		l.Expect(uid, size)
		defer l.Expect(uid, -size)
		// A replay must find its stored result, and an error from a data server makes the client drop its layout.
		c.req.SetRepeatable(c.repeatable || !c.replay && c.layout == nil)
		defer c.req.SetRepeatable(c.repeatable)
	}
	return o.do(c)
}

// dataSize returns the most bytes that a READ or WRITE will transfer, without consuming its arguments.
func (c *compound) dataSize(op proto.Op) int {
	d := *c.d
	state.DecodeStateid(&d)
	d.Uint64() // the offset
	if op == proto.OpWrite {
		d.Uint32() // the stability
	}
	return int(min(d.Uint32(), uint32(c.p.cfg.MaxIO)))
}

// addPause delays the reply.
func (c *compound) addPause(p exports.Pause) { c.pause = c.pause.Max(p) }

// refuse returns the status of a request that would wait too long for a total, and delays that reply.
func (c *compound) refuse(l *exports.Limiter) proto.Status {
	c.addPause(l.Refusal(c.user.UID))
	return proto.ErrDelay
}

// refuseRequest is refuse for refusesRequest. After NFS4ERR_DELAY from SEQUENCE, Linux repeats a request within its RPC layer.
// After that status from a later operation, the program itself sleeps, and any signal fails its system call with EINTR.
// No program sleeps so for a READ or WRITE, whose refusal therefore frees the slot.
//
// NFSv4.0 has no SEQUENCE. Its request is executed, and the reply waits instead, unless that could block the connection.
func (c *compound) refuseRequest(l *exports.Limiter) proto.Status {
	if c.minor == 0 && !transfersData(c.following()) && c.call.HasRoom() {
		c.addPause(l.Deferral(c.user.UID))
		c.charge(l, proto.OpPutfh, 0)
		return proto.OK
	}
	followsSequence := c.inSlot && c.index == 1
	if !followsSequence || c.layout != nil || transfersData(c.following()) {
		return c.refuse(l)
	}
	c.repeatWhole = true
	if !c.replay && c.leaveSlot() { // a repetition after a lost reply would be spared some checks
		c.session.Undo(c.slot)
	}
	return c.refuse(l)
}

// keepLimitedLease keeps the client's lease while a limit delays the reply.
func (c *compound) keepLimitedLease() {
	if c.pause != (exports.Pause{}) && c.client != nil {
		c.client.Excuse(c.p.cfg.Now() + cluster.Time(maxLimitedSilence))
	}
}

// refusesData reports whether the client must repeat op later, because too much waits for a total of bandwidth.
// The client repeats it as a new request, so no total refuses what a previous front-end may have executed.
func (c *compound) refusesData(op proto.Op) bool {
	return transfersData(op) && c.at.Limiter().RefusesData(c.user.UID) && !c.mayHaveExecuted(c.cur)
}

// refusesRequest is refusesData for the totals of operations, at the PUTFH that enters the first export.
// A request that releases state is always accepted, because other clients may be waiting for it.
func (c *compound) refusesRequest(l *exports.Limiter, op proto.Op) bool {
	if op != proto.OpPutfh || c.charged != nil || !l.RefusesRequest(c.user.UID) {
		return false
	}
	mayChangeOtherVolume := c.minor == 2 && c.following() == proto.OpPutfh // as a COPY does
	if c.replay && mayChangeOtherVolume {
		return false
	}
	return !c.releasesNext() && !c.mayHaveExecuted(c.cur)
}

// releasesNext reports whether the next operation releases state, apart from the GETATTR and SETATTR that
// Linux puts before CLOSE and DELEGRETURN. The current operation's arguments must have been decoded.
func (c *compound) releasesNext() bool {
	d := *c.d
	for i := c.index + 1; i < c.ops && d.Err() == nil; i++ {
		switch op := proto.Op(d.Uint32()); op {
		case proto.OpGetattr:
			decodeBitmap(&d)
		case proto.OpSetattr:
			state.DecodeStateid(&d)
			decodeBitmap(&d)
			d.Opaque(d.Remaining())
		default:
			return releases(op)
		}
	}
	return false
}

// copyLimit returns how many bytes the totals of the source's and the destination's export allow one COPY to move.
func (c *compound) copyLimit() uint64 {
	return min(c.savedAt.Limiter().CopyLimit(c.user.UID), c.at.Limiter().CopyLimit(c.user.UID))
}

// refusesCopy is refusesData for a COPY that moves data.
func (c *compound) refusesCopy() bool {
	crowded := c.savedAt.Limiter().RefusesData(c.user.UID) || c.at.Limiter().RefusesData(c.user.UID)
	return crowded && !c.mayHaveExecuted(c.cur)
}

// chargeCopy counts n copied bytes as if the client had read and written them.
func (c *compound) chargeCopy(n uint64) {
	c.addPause(c.savedAt.Limiter().ChargeCopy(c.user.UID, int(n)))
	c.addPause(c.at.Limiter().ChargeCopy(c.user.UID, int(n)))
}

// copyCounter returns a function that adds the bytes of an asynchronous copy to the usage of its rules and its user.
func (c *compound) copyCounter() func(n uint64) {
	src, dst, uid := c.savedAt.Limiter(), c.at.Limiter(), c.user.UID
	return func(n uint64) {
		src.Count(uid, 0, int(n))
		dst.Count(uid, 0, int(n))
	}
}

// mayOffload reports whether a copy may run asynchronously. No limit applies to a job, so a limited user may
// only learn the id of a job that began before the limit and a failover.
func (c *compound) mayOffload(j *copyJob) proto.Status {
	if c.copyLimit() == exports.NoCopyLimit {
		return proto.OK
	}
	if !c.replay {
		return proto.ErrOffloadDenied
	}
	recorded, st := c.hasRecord(j.dst, j.id)
	if st == proto.OK && !recorded {
		return proto.ErrOffloadDenied
	}
	return st
}
