package nfs4

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// A handler40 implements the parts in which NFSv4.0 (RFC 7530) differs from later minor
// versions. It has no sessions, so each operation finds its client from its arguments, and
// owners number their requests.
type handler40 struct {
	p       *Program
	swept   atomic.Int64
	replays replay.Cache
	probes  probes
}

func newHandler40(p *Program) *handler40 {
	h := &handler40{p: p}
	h.swept.Store(int64(p.cfg.Now()))
	h.probes = probes{p: p, up: map[uint64]bool{}}
	return h
}

// A request40 is the state of a COMPOUND that only NFSv4.0 needs.
type request40 struct {
	replay  *replay.Entry // the request's entry in the reply cache, until the request ends
	changed bool          // an operation that changes something was executed
}

// maxOps40 bounds the operations of a COMPOUND.
const maxOps40 = 1024

// begin starts a request, and sets its limits and origin. It returns true if the request is a
// retransmission, whose whole reply it has encoded; one of a request in flight waits for that.
func (h *handler40) begin(c *compound) bool {
	k := replay.KeyOf(c.call)
	reply, entry, err := h.replays.Begin(c.call.Context(), k, h.p.cfg.Now)
	if err != nil {
		c.call.Conn.Close() // the server is closing
	}
	if entry == nil {
		c.encodeCached(reply)
		return true
	}
	c.four = request40{replay: entry}
	c.limit = h.p.cfg.MaxIO + overhead
	c.origin, c.replay = h.p.shared.Sessions.Assign40(k, h.p.cfg.Now())
	return false
}

// end completes a request that begin started. Its reply is in c.e.
func (h *handler40) end(c *compound) {
	x := c.four.replay
	if x == nil {
		return
	}
	c.four.replay = nil
	var keep, whole []byte
	if c.four.changed && !c.e.HasRefs() {
		if b := c.e.Bytes(); len(b) <= replay.MaxReply {
			keep = b
		}
	}
	if h.replays.HasWaiters(x) {
		if whole = keep; whole == nil {
			whole = c.flatten()
		} else {
			whole = append([]byte(nil), whole...)
		}
	}
	h.replays.End(x, h.p.cfg.Now(), keep, whole)
}

// giveUp abandons an NFSv4.0 request that got no reply, so that a retransmission is executed.
func (c *compound) giveUp() {
	if x := c.four.replay; x != nil {
		c.four.replay = nil
		c.p.v40.replays.Abort(x)
	}
}

// client40 sets c.client to the NFSv4.0 client with the given id.
func (c *compound) client40(id uint64) (st proto.Status) {
	c.client, st = c.p.state.Client40(id, c.p.cfg.Now())
	return c.checkClient40(st)
}

// operations40 is the dispatch table of NFSv4.0. It reuses the entries of later versions where
// it can, and translates their statuses.
var operations40 = func() (all [proto.MaxOp40 + 1]operation) {
	own := map[proto.Op]operation{
		proto.OpClose:              {(*compound).close40, needCur | changes, fileaudit.Never},
		proto.OpDelegpurge:         {(*compound).delegpurge40, 0, fileaudit.Never},
		proto.OpDelegreturn:        {(*compound).delegreturn40, needCur, fileaudit.Never},
		proto.OpLock:               {(*compound).lock40, needCur | changes, fileaudit.Other},
		proto.OpLockt:              {(*compound).lockt40, needCur, fileaudit.Other},
		proto.OpLocku:              {(*compound).locku40, needCur | changes, fileaudit.Never},
		proto.OpOpen:               {(*compound).open40, needCur | changes, fileaudit.Open},
		proto.OpOpenConfirm:        {(*compound).openConfirm40, needCur | changes, fileaudit.Never},
		proto.OpOpenDowngrade:      {(*compound).openDowngrade40, needCur | changes, fileaudit.Never},
		proto.OpReleaseLockowner:   {(*compound).releaseLockowner, changes, fileaudit.Never},
		proto.OpRenew:              {(*compound).renew, 0, fileaudit.Never},
		proto.OpSecinfo:            {(*compound).secinfo40, needCur, fileaudit.Lookup},
		proto.OpSetclientid:        {(*compound).setclientid, changes, fileaudit.Never},
		proto.OpSetclientidConfirm: {(*compound).setclientidConfirm, changes, fileaudit.Never},
	}
	for op := proto.OpAccess; op <= proto.MaxOp40; op++ {
		o, mine := own[op]
		if !mine {
			o = operations[op]
		}
		all[op].flags, all[op].audit = o.flags, o.audit
		if o.do == nil {
			continue
		}
		all[op].do = func(c *compound) proto.Status {
			c.four.changed = c.four.changed || o.flags&changes != 0
			return status40(op, o.do(c))
		}
	}
	return all
}()

// status40 translates a status into one that NFSv4.0 allows for op (RFC 7530 §13.1).
func status40(op proto.Op, st proto.Status) proto.Status {
	switch st {
	case proto.ErrRepTooBig, proto.ErrRepTooBigToCache, proto.ErrReqTooBig, proto.ErrTooManyOps:
		return proto.ErrResource
	case proto.ErrWrongType:
		return proto.ErrInval
	case proto.ErrSymlink:
		if op != proto.OpLookup && op != proto.OpLookupp && op != proto.OpOpen {
			return proto.ErrInval
		}
	case proto.ErrNofilehandle:
		if op == proto.OpRestorefh {
			return proto.ErrRestorefh
		}
	}
	return st
}

// holder sets c.client from a stateid in NFSv4.0. In later versions SEQUENCE has already set it.
func (c *compound) holder(sid state.Stateid) (st proto.Status) {
	if c.minor != 0 {
		return proto.OK
	}
	c.client, st = c.p.state.Holder40(sid, c.p.cfg.Now())
	return c.checkClient40(st)
}
