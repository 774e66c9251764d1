package nfs4

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A callbackOp is an operation of a CB_COMPOUND.
type callbackOp struct {
	Op   proto.CBOp
	Args func(e *xdr.Encoder) // appends the arguments; nil if there are none
	// Result decodes the result that follows an OK status. It is nil if there is none.
	Result func(d *xdr.Decoder)
}

// A caller sends callbacks to a client.
type caller interface {
	// Call sends ops to the client, and returns the status of the last one executed. The error
	// is errNoPath if the client is unreachable, or that of ctx. After an error, the operations
	// may or may not have been executed.
	Call(ctx context.Context, ops ...callbackOp) (proto.Status, error)
}

var (
	errNoPath   = errors.New("nfs4: no callback connection to the client")
	errCallback = errors.New("nfs4: invalid callback reply from the client")
)

// caller returns a caller for c, or nil if there is no callback path. A client without one must
// not be promised anything that needs a callback.
func (p *Program) caller(c *state.Client) caller {
	if c.Minor == 0 {
		return p.v40.caller(c)
	}
	for _, s := range p.state.Sessions(c) {
		if b := channelOf(s); b.up.Load() {
			return b
		}
	}
	return nil
}

// channelOf returns a session's back channel.
func channelOf(s *state.Session) *backChannel { return s.Attached.(*backChannel) }

// Limits of back channels.
const (
	maxBackConns = 16               // connections bound to one channel
	maxBackSlots = 16               // slots in use, however many the client offers
	callTimeout  = 10 * time.Second // after which an unanswered callback counts as lost
	retryDelay   = 100 * time.Millisecond
	maxDelays    = 20 // retries after DELAY or an uncached reply
	maxFaults    = 3  // consecutive failures before we stop asking for a new connection
)

// A backChannel calls the client of a session over the connections that are bound to
// its back channel (RFC 8881 §2.10.3.1).
type backChannel struct {
	p *Program
	s *state.Session

	up    atomic.Bool   // there is a connection and a usable slot
	flags atomic.Uint32 // status flags for SEQUENCE
	slots backSlots

	mu     sync.Mutex
	conns  []*oncrpc.Conn // the last is preferred
	wanted bool           // the client has asked for a back channel
	faults int            // consecutive failed callbacks
	usable int            // slots that have not been abandoned
}

func newBackChannel(p *Program, s *state.Session) *backChannel {
	n := int(min(s.Back.MaxRequests, maxBackSlots))
	if s.Back.MaxOps < 2 || s.Back.MaxRequest < minCallback || s.Back.MaxResponse < minCallback {
		n = 0
	}
	b := &backChannel{p: p, s: s, wanted: s.BackAsked && n > 0, usable: n}
	b.slots.init(n, p.cfg.Epoch)
	b.updateStatus()
	return b
}

// updateStatus recomputes b.up and b.flags. b.mu is held, or b is not shared yet.
func (b *backChannel) updateStatus() {
	b.up.Store(len(b.conns) > 0 && b.usable > 0)
	var f uint32
	switch {
	case !b.wanted:
	case b.usable == 0:
		f = proto.Seq4StatusBackchannelFault // makes the client create a new session
	case len(b.conns) == 0 && b.faults < maxFaults:
		// Stop asking for a new connection if the client keeps binding one but never answers.
		f = proto.Seq4StatusCBPathDownSession
	}
	b.flags.Store(f)
}

// status returns the SEQUENCE flags that concern callbacks (RFC 8881 §18.46.3).
func (b *backChannel) status() uint32 {
	f := b.flags.Load()
	if f != 0 && b.p.caller(b.s.Client) == nil {
		f |= proto.Seq4StatusCBPathDown
	}
	return f
}

// bind binds a connection to the back channel.
func (b *backChannel) bind(conn *oncrpc.Conn) {
	if conn == nil {
		return
	}
	b.mu.Lock()
	b.wanted = b.wanted || b.slots.count() > 0
	known := slices.Contains(b.conns, conn)
	if !known {
		if len(b.conns) >= maxBackConns {
			b.conns = slices.Delete(b.conns, 0, 1)
		}
		b.conns = append(b.conns, conn)
		b.updateStatus()
	}
	b.mu.Unlock()
	if !known {
		conn.OnClose(func() { b.unbind(conn) })
		b.p.waiters.Reconnected(context.Background(), b.s.Client.ID)
	}
}

// unbind stops using a connection for callbacks.
func (b *backChannel) unbind(conn *oncrpc.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns = slices.DeleteFunc(b.conns, func(c *oncrpc.Conn) bool { return c == conn })
	b.updateStatus()
}

// conn returns the connection to use, or nil.
func (b *backChannel) conn() *oncrpc.Conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.conns); n > 0 {
		return b.conns[n-1]
	}
	return nil
}

// close closes the connections.
func (b *backChannel) close() {
	b.mu.Lock()
	conns := slices.Clone(b.conns)
	b.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// outcome records whether a callback succeeded.
func (b *backChannel) outcome(ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ok {
		b.faults = 0
	} else {
		b.faults++
	}
	b.updateStatus()
}

// giveUp permanently abandons a slot that the caller has taken.
func (b *backChannel) giveUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.usable--; b.usable == 0 {
		close(b.slots.none)
	}
	b.updateStatus()
}

// Call implements caller. It switches to another connection if one is lost, and to another slot
// if one is out of sequence.
func (b *backChannel) Call(ctx context.Context, ops ...callbackOp) (proto.Status, error) {
	for {
		if !b.up.Load() {
			return 0, errNoPath
		}
		slot, err := b.slots.take(ctx)
		if err != nil {
			return 0, err
		}
		st, err := b.callOn(ctx, slot, ops)
		if err == errBadSlot {
			b.giveUp()
			continue
		}
		b.slots.put(slot)
		if err == nil {
			b.outcome(true)
		}
		return st, err
	}
}

// errBadSlot means that client and server disagree about the state of a slot.
var errBadSlot = errors.New("nfs4: back channel slot is out of sequence")

// callOn sends ops on a slot, retrying until the client answers.
func (b *backChannel) callOn(ctx context.Context, slot *backSlot, ops []callbackOp) (proto.Status, error) {
	for delays := 0; ; {
		conn := b.conn()
		if conn == nil {
			return 0, errNoPath
		}
		head, st, err := b.send(ctx, conn, slot, ops)
		switch {
		case err != nil && ctx.Err() != nil:
			// The client may still execute the call. The next call on the slot finds out.
			return 0, ctx.Err()
		case err != nil:
			b.unbind(conn)
			if !errors.Is(err, oncrpc.ErrClosed) { // the client is connected but misbehaves
				b.outcome(false)
			}
			continue
		}
		switch head {
		case proto.OK:
			slot.seq++
			slot.used = true
			return st, nil
		case proto.ErrDelay:
			if delays++; delays > maxDelays {
				return 0, errNoPath
			}
			if !wait.Sleep(ctx, retryDelay) {
				return 0, ctx.Err()
			}
		case proto.ErrRetryUncachedRep, proto.ErrSeqFalseRetry:
			// The client executed an earlier call whose reply was lost, and did not cache it.
			// Send again with the next sequence id, since callbacks are safe to repeat.
			slot.seq++
			slot.used = true
			if delays++; delays > maxDelays {
				return 0, errNoPath
			}
		case proto.ErrSeqMisordered:
			if !slot.search() {
				return 0, errBadSlot
			}
		case proto.ErrBadslot:
			return 0, errBadSlot
		default: // BADSESSION and others: the session takes no callbacks
			b.unbind(conn)
			b.outcome(false)
			return 0, errNoPath
		}
	}
}

// send sends a CB_COMPOUND once. head is the status of CB_SEQUENCE, and st is that of the last
// operation executed.
func (b *backChannel) send(ctx context.Context, conn *oncrpc.Conn, slot *backSlot, ops []callbackOp) (head, st proto.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	program, cred := b.p.state.Callback(b.s)
	rep, err := conn.Call(ctx, &oncrpc.Request{
		Program: program, Version: proto.CBVersion, Procedure: proto.ProcCBCompound, Cred: callbackCred(&cred),
		Encode: func(e *xdr.Encoder) {
			e.Opaque(nil) // tag
			e.Uint32(b.s.Client.Minor)
			e.Uint32(0) // callback_ident: used only by NFSv4.0
			e.Uint32(uint32(len(ops)) + 1)
			e.Uint32(uint32(proto.CBSequence))
			e.FixedOpaque(b.s.ID[:])
			e.Uint32(slot.seq + 1)
			e.Uint32(slot.id)
			e.Uint32(uint32(b.slots.count()) - 1) // csa_highest_slotid
			e.Bool(false)                         // csa_cachethis: Linux refuses true
			e.Uint32(0)                           // no referring calls
			encodeCallbacks(e, ops)
		},
	})
	if err != nil {
		return 0, 0, err
	}
	defer rep.Release()
	return b.decode(&rep.Results, slot, ops)
}

// decode decodes the reply to a CB_COMPOUND. Its results are those of send.
func (b *backChannel) decode(d *xdr.Decoder, slot *backSlot, ops []callbackOp) (head, st proto.Status, err error) {
	whole := proto.Status(d.Uint32())
	d.Opaque(maxTag)
	n := d.Uint32()
	if n == 0 && whole != proto.OK && d.Err() == nil {
		return whole, whole, nil // MINOR_VERS_MISMATCH or the like
	}
	if op := proto.CBOp(d.Uint32()); op != proto.CBSequence || n > uint32(len(ops))+1 {
		return 0, 0, errCallback
	}
	if head = proto.Status(d.Uint32()); head != proto.OK {
		return head, head, d.Err()
	}
	var id state.SessionID
	copy(id[:], d.FixedOpaque(len(id)))
	seq, at := d.Uint32(), d.Uint32()
	d.Uint32()
	d.Uint32()
	if d.Err() != nil || id != b.s.ID || seq != slot.seq+1 || at != slot.id {
		return 0, 0, errCallback
	}
	if st, err = decodeCallbacks(d, ops, int(n)-1); st == proto.ErrRetryUncachedRep && err == nil {
		head = st // Linux reports this on the operation after CB_SEQUENCE
	}
	return head, st, err
}

// minCallback is the lowest usable limit on a back channel's messages, in bytes.
const minCallback = 512

// callbackCred returns the RPC credential for callbacks. A Linux client accepts only the one
// that it offered.
func callbackCred(c *state.CallbackCred) oncrpc.Cred {
	if !c.Sys {
		return oncrpc.Cred{Flavor: oncrpc.AuthNone}
	}
	return oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{
		Machine: []byte(c.Machine), UID: c.UID, GID: c.GID,
	}}
}

// encodeCallbacks appends ops with their arguments.
func encodeCallbacks(e *xdr.Encoder, ops []callbackOp) {
	for i := range ops {
		e.Uint32(uint32(ops[i].Op))
		if ops[i].Args != nil {
			ops[i].Args(e)
		}
	}
}

// decodeCallbacks decodes the results of the first n operations, of which only the last may have
// failed. It returns the status of the last.
func decodeCallbacks(d *xdr.Decoder, ops []callbackOp, n int) (st proto.Status, err error) {
	for i := range n {
		if i >= len(ops) || st != proto.OK {
			return st, errCallback
		}
		op := proto.CBOp(d.Uint32())
		st = proto.Status(d.Uint32())
		if d.Err() != nil || op != ops[i].Op && (op != proto.CBIllegal || st == proto.OK) {
			return st, errCallback
		}
		if st == proto.OK && ops[i].Result != nil {
			ops[i].Result(d)
		}
		if d.Err() != nil {
			return st, errCallback
		}
	}
	if st == proto.OK && n < len(ops) {
		return st, errCallback
	}
	return st, nil
}
