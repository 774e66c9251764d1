package nfs4

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A cbClient is the callback service of a client, as Linux has it: it checks the
// credential and the slots' sequences, and keeps no replies.
type cbClient struct {
	mu    sync.Mutex
	slots map[uint32]uint32
	ops   []proto.CBOp // executed
	lose  int          // replies that are lost, the connection with them
	delay int          // DELAYs to come
	mute  bool
	stale bool // has executed everything before
	plain bool // says RETRY_UNCACHED_REP of CB_SEQUENCE, and not as Linux of what follows it

	recalls []state.Stateid // delegations that were recalled
	answer  proto.Status    // to CB_RECALL

	holds *fattr       // what it has made of a file that is delegated to it
	attrs proto.Status // to CB_GETATTR
}

// A fattr is what a holder says of a file.
type fattr struct {
	change, size uint64
	extra        bool     // and of what it was not asked for
	mtime        vfs.Time // if not 0, it reports both delegated times as this
}

func (f *fattr) encode(e *xdr.Encoder) {
	has := attrSet(proto.AttrChange, proto.AttrSize)
	if f.extra {
		has.set(proto.AttrTimeDelegModify)
	}
	if f.mtime != 0 {
		has = or(has, delegatedTimes)
	}
	encodeBitmap(e, has)
	n := e.Reserve32()
	e.Uint64(f.change)
	e.Uint64(f.size)
	if f.extra {
		encodeTime(e, 5)
	}
	if f.mtime != 0 {
		encodeTime(e, f.mtime)
		encodeTime(e, f.mtime)
	}
	e.PutUint32At(n, uint32(e.Since(n)))
}

func (c *cbClient) program() oncrpc.Program {
	return oncrpc.Program{Number: proto.CBProgram, MinVersion: 1, MaxVersion: 1, Handler: oncrpc.HandlerFunc(c.serve)}
}

func (c *cbClient) serve(call *oncrpc.Call, e *xdr.Encoder) oncrpc.AcceptStat {
	if call.Procedure == proto.ProcCBNull {
		return oncrpc.Success
	}
	d := call.Args
	d.Opaque(100)
	d.Uint32()
	d.Uint32()
	n := d.Uint32()
	e.Uint32(0)
	e.Opaque(nil)
	if call.Cred.Sys == nil || d.Uint32() != uint32(proto.CBSequence) {
		return oncrpc.SystemErr
	}
	id := d.FixedOpaque(16)
	seq, slot := d.Uint32(), d.Uint32()
	d.FixedOpaque(4 + 4 + 4)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mute {
		return oncrpc.ProcUnavail
	}
	st, rest := proto.OK, proto.OK
	switch {
	case c.delay > 0:
		c.delay--
		st = proto.ErrDelay
	case c.stale, seq == c.slots[slot] && seq != 0 && !c.plain:
		rest = proto.ErrRetryUncachedRep
	case seq == c.slots[slot] && seq != 0:
		st = proto.ErrRetryUncachedRep
	case seq != c.slots[slot]+1:
		st = proto.ErrSeqMisordered
	}
	if st != proto.OK {
		e.Uint32(1)
		e.Uint32(uint32(proto.CBSequence))
		e.Uint32(uint32(st))
		return oncrpc.Success
	}
	c.slots[slot] = seq
	if rest != proto.OK {
		n = 2
	}
	e.Uint32(n)
	e.Uint32(uint32(proto.CBSequence))
	e.Uint32(0)
	e.FixedOpaque(id)
	e.Uint32(seq)
	e.Uint32(slot)
	e.Uint32(15)
	e.Uint32(15)
	for range n - 1 {
		op := proto.CBOp(d.Uint32())
		if rest != proto.OK {
			e.Uint32(uint32(op))
			e.Uint32(uint32(rest))
			break
		}
		c.ops = append(c.ops, op)
		e.Uint32(uint32(op))
		if op == proto.CBRecall && d.Remaining() > 16 {
			c.recalls = append(c.recalls, state.DecodeStateid(d))
			e.Uint32(uint32(c.answer))
			continue
		}
		if op == proto.CBGetattr && c.holds != nil {
			d.Opaque(vfs.MaxHandle)
			decodeBitmap(d)
			if e.Uint32(uint32(c.attrs)); c.attrs == proto.OK {
				c.holds.encode(e)
			}
			continue
		}
		e.Uint32(0)
	}
	if c.lose > 0 {
		c.lose--
		call.Conn.Close()
	}
	return oncrpc.Success
}

// executed returns how many operations were executed.
func (c *cbClient) executed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ops)
}

func bindOp(id state.SessionID, dir uint32) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(proto.OpBindConnToSession))
		e.FixedOpaque(id[:])
		e.Uint32(dir)
		e.Bool(false)
	}
}

// cbRig is a client with a callback service and a session.
func cbRig(t *testing.T, change func(*Config)) (*rig, *sess, *cbClient) {
	r := newRig(t, change)
	cb := &cbClient{slots: map[uint32]uint32{}}
	r.callbacks = []oncrpc.Program{cb.program()}
	return r, r.newSession("a"), cb
}

func (s *sess) call(ops ...proto.CBOp) (proto.Status, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	c := s.r.p.caller(s.r.p.state.Client(s.clientID))
	if c == nil {
		return 0, errNoPath
	}
	var list []callbackOp
	for _, o := range ops {
		list = append(list, callbackOp{Op: o})
	}
	return c.Call(ctx, list...)
}

// flags returns what SEQUENCE says.
func (s *sess) flags() uint32 {
	s.t.Helper()
	rep := s.wait(s.start())
	d := rep.ok(proto.OpSequence)
	d.FixedOpaque(16 + 4*4)
	return d.Uint32()
}

const pathDown = proto.Seq4StatusCBPathDown | proto.Seq4StatusCBPathDownSession

// A callback goes over the connection that made the session, with the credential that
// the client has offered (traps 8 and 9).
func TestTrap09CallbackCredential(t *testing.T) {
	_, s, cb := cbRig(t, nil)
	for range 40 { // more than there are slots
		if st, err := s.call(proto.CBNotifyLock); st != proto.OK || err != nil {
			t.Fatal(st, err)
		}
	}
	if n := cb.executed(); n != 40 {
		t.Fatalf("%d callbacks were executed", n)
	}
}

// Callbacks go on over whatever connection is bound, and the client is told as long
// as none is (RFC 8881 §2.10.3.1): a SEQUENCE on a connection does not bind it.
func TestCallbackPath(t *testing.T) {
	r, s, cb := cbRig(t, nil)
	if f := s.flags(); f != 0 {
		t.Fatalf("%#x", f)
	}
	second := r.dial()
	second.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
	s.c.Close()
	s.wire = second
	for range 5 {
		if st, err := s.call(proto.CBRecall); st != proto.OK || err != nil {
			t.Fatal(st, err)
		}
	}
	s.c.Close()
	s.wire = r.dial()
	until(t, "the client is told that callbacks cannot reach it", func() bool { return s.flags() == pathDown })
	if _, err := s.call(proto.CBRecall); !errors.Is(err, errNoPath) {
		t.Fatal(err)
	}
	s.compound(bindOp(s.id, proto.CDFCFore)).is(proto.OK)
	if f := s.flags(); f != pathDown {
		t.Fatalf("bound to the fore channel only: %#x", f)
	}
	s.compound(bindOp(s.id, proto.CDFCBackOrBoth)).is(proto.OK)
	if f := s.flags(); f != 0 {
		t.Fatalf("bound: %#x", f)
	}
	if st, err := s.call(proto.CBRecall); st != proto.OK || err != nil {
		t.Fatal(st, err)
	}
	if n := cb.executed(); n != 6 {
		t.Fatalf("%d callbacks", n)
	}
}

// A callback whose answer is lost is sent again, and its slot is not stuck with
// RETRY_UNCACHED_REP; DELAY is waited out.
func TestTrap10LostCallback(t *testing.T) {
	for name, plain := range map[string]bool{"as Linux answers": false, "as the RFC says": true} {
		t.Run(name, func(t *testing.T) { testLostCallback(t, plain) })
	}
}

func testLostCallback(t *testing.T, plain bool) {
	r, s, cb := cbRig(t, nil)
	second := r.dial()
	second.compound(bindOp(s.id, proto.CDFCBack)).is(proto.OK)
	cb.mu.Lock()
	cb.lose, cb.plain = 1, plain
	cb.mu.Unlock()
	if st, err := s.call(proto.CBRecall); st != proto.OK || err != nil {
		t.Fatal(st, err)
	}
	cb.mu.Lock()
	n := len(cb.ops)
	cb.delay = 2
	cb.mu.Unlock()
	if n != 2 {
		t.Fatalf("executed %d times", n)
	}
	for range 20 {
		if st, err := s.call(proto.CBRecall, proto.CBNotifyLock); st != proto.OK || err != nil {
			t.Fatal(st, err)
		}
	}
}

// A client that binds and does not answer callbacks is told a few times, and then left
// in peace: otherwise it would drain its slots and bind for ever.
func TestTrap11NeverStuck(t *testing.T) {
	_, s, cb := cbRig(t, nil)
	cb.mu.Lock()
	cb.mute = true
	cb.mu.Unlock()
	told := 0
	for range 10 {
		if _, err := s.call(proto.CBRecall); !errors.Is(err, errNoPath) {
			t.Fatal(err)
		}
		if s.flags() == pathDown {
			told++
		}
		s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
		if f := s.flags(); f != 0 {
			t.Fatalf("%#x", f)
		}
	}
	if told == 0 || told > maxFaults {
		t.Fatalf("told %d times", told)
	}
}

// Nor is anybody who calls a client that has executed everything before.
func TestCallbackReplaysEnd(t *testing.T) {
	_, s, cb := cbRig(t, nil)
	cb.mu.Lock()
	cb.stale = true
	cb.mu.Unlock()
	if _, err := s.call(proto.CBRecall); !errors.Is(err, errNoPath) {
		t.Fatal(err)
	}
}

// After a take-over it is found out how far the slots were used. One that was much used is
// left; when none is left, the client is asked for a new session.
func TestCallbackSlotsAfterTakeover(t *testing.T) {
	const fault = proto.Seq4StatusBackchannelFault | proto.Seq4StatusCBPathDown
	for _, k := range []struct {
		name         string
		seq, seventh uint32 // the last of each slot, and of slot 7
		err          error
		flags        uint32
	}{
		{"once, and the answer was lost", 1, 1, nil, 0},
		{"a little", maxSearch - 1, maxSearch - 1, nil, 0},
		{"much, but one", maxSearch + 1, 3, nil, 0},
		{"much", maxSearch + 1, maxSearch + 1, errNoPath, fault},
	} {
		t.Run(k.name, func(t *testing.T) {
			_, s, cb := cbRig(t, nil)
			cb.mu.Lock()
			for i := range uint32(16) {
				cb.slots[i] = k.seq
			}
			cb.slots[7] = k.seventh
			cb.mu.Unlock()
			for range 2 {
				if st, err := s.call(proto.CBRecall); st != proto.OK || !errors.Is(err, k.err) {
					t.Fatal(st, err)
				}
			}
			if f := s.flags(); f != k.flags {
				t.Fatalf("%#x", f)
			}
			if k.flags == 0 {
				return
			}
			s.create(2) // as it then does
			cb.mu.Lock()
			clear(cb.slots)
			cb.mu.Unlock()
			if st, err := s.call(proto.CBRecall); st != proto.OK || err != nil {
				t.Fatal(st, err)
			}
		})
	}
}

// Who waits for a slot is not left waiting when there is none.
func TestCallbackSlotsGone(t *testing.T) {
	var l backSlots
	l.init(1, 1)
	if _, err := l.take(t.Context()); err != nil {
		t.Fatal(err)
	}
	waits := make(chan error)
	go func() {
		_, err := l.take(t.Context())
		waits <- err
	}()
	close(l.none)
	if err := <-waits; err != errNoPath {
		t.Fatal(err)
	}
}

// The next front-end finds most slots new.
func TestCallbackSlotsAreKeptNew(t *testing.T) {
	used := map[uint32]int{}
	for epoch := range uint32(3) {
		var l backSlots
		l.init(4, epoch)
		for range 20 {
			a, _ := l.take(t.Context())
			b, _ := l.take(t.Context())
			used[a.id]++
			l.put(a)
			l.put(b)
		}
	}
	if want := map[uint32]int{0: 20, 1: 20, 2: 20}; !maps.Equal(used, want) {
		t.Fatalf("slots were used %v times, want %v", used, want)
	}
}

// FuzzCallbackReply decodes what a client may answer to a callback.
func FuzzCallbackReply(f *testing.F) {
	var e xdr.Encoder
	for _, v := range []uint32{4, 0, 13, 0} {
		e.Uint32(v)
	}
	f.Add(e.Bytes(), uint8(2))
	e.Uint32(10044)
	e.Uint32(10044)
	f.Add(e.Bytes(), uint8(3))
	f.Fuzz(func(t *testing.T, b []byte, n uint8) {
		got := 0
		ops := slices.Repeat([]callbackOp{{Op: proto.CBRecall, Result: func(d *xdr.Decoder) { got++ }}, {Op: proto.CBNotifyLock}}, 2)
		st, err := decodeCallbacks(xdr.NewDecoder(b), ops, int(n))
		if err == nil && st == proto.OK && (int(n) != len(ops) || got != 2 || len(b) < 8*len(ops)) {
			t.Fatalf("%d results in %d bytes are a success", n, len(b))
		}
	})
}
