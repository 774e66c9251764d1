package oncrpc

import (
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// An exchange holds a call and its reply until the reply is written.
type exchange struct {
	conn *Conn
	buf  *buffer // the call
	cost charge
	call Call
	args xdr.Decoder
	sys  AuthSys
	enc  xdr.Encoder
	rdma *rdmaCall // nil until the exchange is first used for RDMA

	reserved ioqueue.Cost // see Call.ReserveReply

	worker *worker        // until freeRequest; may be nil
	trace  *optrace.Trace // nil, or &traced
	traced optrace.Trace
}

// keepReply is the largest reply buffer that is kept for reuse.
const keepReply = 64 << 10

var exchanges sync.Pool

func getExchange() *exchange {
	if x, _ := exchanges.Get().(*exchange); x != nil {
		return x
	}
	x := &exchange{}
	x.enc.Init(make([]byte, 0, 512))
	return x
}

// freeRequest releases the call's buffer and budget.
func (x *exchange) freeRequest() {
	if x.worker != nil { // it may go on to write the replies of other calls
		x.worker.conn.Store(nil)
		x.worker = nil
	}
	x.freeArguments()
	x.call = Call{}
	x.trace.Enter(optrace.Transfer)
	x.sys.Machine, x.sys.GIDs = nil, nil
}

// freeArguments is the part of freeRequest that a handler can ask for. It may be repeated.
func (x *exchange) freeArguments() {
	x.buf.free()
	if x.rdma != nil {
		x.rdma.memory.release()
	}
	x.conn.releaseRequest(x.cost)
	x.buf, x.cost = nil, charge{}
	x.args.Init(nil)
}

// free returns x to its pool. Its encoder has been released.
func (x *exchange) free() {
	x.releaseReply()
	if t := x.trace; t != nil && t.Protocols != 0 {
		t.Enter(optrace.Other) // ends the transfer
		x.conn.s.cfg.Observe(t)
	}
	buf := x.enc.Buffer()
	if cap(buf) > keepReply {
		buf = nil
	}
	x.enc.Init(buf[:0])
	x.conn, x.trace = nil, nil
	exchanges.Put(x)
}

// abandon closes the connection and ends x without a reply.
func (x *exchange) abandon(err error) {
	x.conn.close(err)
	x.drop()
}

// drop ends x without a reply.
func (x *exchange) drop() {
	c := x.conn
	x.freeRequest()
	x.enc.Release()
	x.free()
	c.mu.Lock()
	c.inflight--
	c.changed.Broadcast()
	c.finish()
	c.mu.Unlock()
}

// serve decodes the call's header, dispatches the call, and sends the reply.
func (x *exchange) serve() {
	c := x.conn
	if c.rdma != nil && !c.rdma.load(x) {
		return
	}
	call := &x.call
	call.Args, call.Conn, call.ctx = &x.args, c, c.s.ctx
	call.Transport, call.Trace, call.exchange = c.transport, x.trace, x
	v, auth := decodeCall(call, &x.sys)
	xid := call.XID
	switch v {
	case malformed, wrongObject:
		x.abandon(errBadHeader)
		return
	case badVersion, badCred:
		x.deny(xid, v, auth)
		return
	case secured:
		if c.s.cfg.Security == nil {
			x.deny(xid, badCred, auth)
		} else {
			x.serveSecured()
		}
		return
	}
	x.enc.Init(append(x.enc.Buffer()[:0], blankReply[:]...))
	stat := c.s.dispatch(call, &x.enc)
	if call.silent {
		x.drop()
		return
	}
	x.freeRequest()
	putReplyHeader(x.enc.Prefix(), x.enc.Len()+replyHeader-markSize, xid, stat)
	c.send(x, &x.enc)
}

// deny ends x with a reply that rejects the call.
func (x *exchange) deny(xid uint32, v verdict, auth AuthStat) {
	c := x.conn
	c.s.stats.rejected.Add(1)
	x.freeRequest()
	x.enc.Init(append(x.enc.Buffer()[:0], 0, 0, 0, 0))
	encodeDenied(&x.enc, xid, v, auth)
	c.send(x, &x.enc)
}

// dispatch passes a call to its program. The reply has results only for Success and
// ProgMismatch.
func (s *Server) dispatch(call *Call, reply *xdr.Encoder) AcceptStat {
	p := s.programs[call.Program]
	if p == nil {
		s.stats.rejected.Add(1)
		return ProgUnavail
	}
	if call.Version < p.MinVersion || call.Version > p.MaxVersion {
		s.stats.rejected.Add(1)
		reply.Uint32(p.MinVersion)
		reply.Uint32(p.MaxVersion)
		return ProgMismatch
	}
	stat := s.handle(p.Handler, call, reply)
	if stat != Success {
		reply.Truncate(0)
		if stat == ProgMismatch {
			reply.Uint32(p.MinVersion)
			reply.Uint32(p.MaxVersion)
		}
	}
	return stat
}

// handle calls the handler, and turns a panic into SYSTEM_ERR.
func (s *Server) handle(h Handler, call *Call, reply *xdr.Encoder) (stat AcceptStat) {
	defer func() {
		if e := recover(); e != nil {
			s.stats.panics.Add(1)
			s.stats.lastPanic.Store(new(time.Now()))
			s.cfg.Logger.Error("RPC handler panicked; replying SYSTEM_ERR",
				"peer", call.Conn.RemoteAddr(), "program", call.Program, "procedure", call.Procedure,
				"panic", fmt.Sprint(e), "stack", string(debug.Stack()))
			stat = SystemErr
		}
	}()
	return h.ServeRPC(call, reply)
}
