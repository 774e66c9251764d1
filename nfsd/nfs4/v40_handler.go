package nfs4

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

func init() { newV40 = func(p *Program) v40Handler { return newHandler40(p) } }

// A handler40 serves NFSv4.0 in a Program.
type handler40 struct {
	p       *Program
	swept   atomic.Int64
	replays replay.Cache
	probes  probes
	origins *replay.Origins
}

func newHandler40(p *Program) *handler40 {
	now := p.cfg.Now()
	h := &handler40{p: p, origins: replay.NewOrigins("v4.0 "+p.cfg.ServerOwner, p.cfg.Epoch > 1, now)}
	h.swept.Store(int64(now))
	h.probes.init(p)
	return h
}

// A request40 is the state of a COMPOUND that only NFSv4.0 needs.
type request40 struct {
	replay  *replay.Entry // the request's entry in the reply cache, until the request ends
	changed bool          // an operation that changes something was executed
}

// maxOps40 bounds the operations of a COMPOUND.
const maxOps40 = 1024

// begin implements v40Handler. A retransmission of a request in flight waits for its reply.
func (h *handler40) begin(c *compound) bool {
	k := replay.KeyOf(c.call, h.p.shared.HasLevel(cluster.Level4)) // all nodes must derive the same key
	reply, entry, err := h.replays.Begin(c.call.Context(), k, h.p.cfg.Now)
	if err != nil {
		c.call.Conn.Close() // the server is closing
	}
	if entry == nil {
		c.e.Truncate(0)
		c.e.Raw(reply)
		return true
	}
	c.four = request40{replay: entry}
	c.limit = h.p.cfg.MaxIO + overhead
	c.origin, c.replay = h.origins.Assign(k, h.p.cfg.Now())
	return false
}

// end implements v40Handler.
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
		c.p.v40.(*handler40).replays.Abort(x)
	}
}

// holder implements v40Handler.
func (h *handler40) holder(c *compound, sid state.Stateid) (st proto.Status) {
	c.client, st = h.p.state.Holder40(sid, h.p.cfg.Now())
	return c.checkClient40(st)
}

// client40 sets c.client to the NFSv4.0 client with the given id.
func (c *compound) client40(id uint64) (st proto.Status) {
	c.client, st = c.p.state.Client40(id, c.p.cfg.Now())
	return c.checkClient40(st)
}

func (h *handler40) extend(c *state.Client, record []byte) (state.Extension, error) {
	return state.ExtendV40(c, record)
}

// operation implements v40Handler.
func (h *handler40) operation(op proto.Op) *operation {
	if op > proto.MaxOp40 {
		return nil
	}
	o := &operations40[op]
	if !o.legal {
		return nil
	}
	return &o.operation
}

// An operation40 is an operation of NFSv4.0.
type operation40 struct {
	operation
	legal bool
}

// operations40 is the dispatch table of NFSv4.0. It reuses the entries of later versions where
// it can, and translates their statuses.
var operations40 = func() (all [proto.MaxOp40 + 1]operation40) {
	own := map[proto.Op]operation{
		proto.OpClose:              {(*compound).close40, needCur | changes},
		proto.OpDelegpurge:         {(*compound).delegpurge40, 0},
		proto.OpDelegreturn:        {(*compound).delegreturn40, needCur},
		proto.OpLock:               {(*compound).lock40, needCur | changes},
		proto.OpLockt:              {(*compound).lockt40, needCur},
		proto.OpLocku:              {(*compound).locku40, needCur | changes},
		proto.OpOpen:               {(*compound).open40, needCur | changes},
		proto.OpOpenConfirm:        {(*compound).openConfirm40, needCur | changes},
		proto.OpOpenDowngrade:      {(*compound).openDowngrade40, needCur | changes},
		proto.OpReleaseLockowner:   {(*compound).releaseLockowner, changes},
		proto.OpRenew:              {(*compound).renew, 0},
		proto.OpSecinfo:            {(*compound).secinfo40, needCur},
		proto.OpSetclientid:        {(*compound).setclientid, changes},
		proto.OpSetclientidConfirm: {(*compound).setclientidConfirm, changes},
	}
	for op := proto.OpAccess; op <= proto.MaxOp40; op++ {
		o, mine := own[op]
		if !mine {
			o = operations[op]
		}
		all[op] = operation40{operation{nil, o.flags}, true}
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
