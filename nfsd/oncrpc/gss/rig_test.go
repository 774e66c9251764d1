package gss

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A toy is a mechanism: a token is the principal's name, and "bad" is refused.
type toy struct{ expires time.Time }

func (m *toy) Accept(token []byte, _ net.Addr) (Established, error) {
	switch string(token) {
	case "bad":
		return Established{}, &Error{Major: StatusDefectiveToken, Minor: 7, Err: errors.New("it is bad")}
	case "broken":
		return Established{}, errors.New("something is broken")
	}
	return Established{Context: toyContext("key"), Principal: string(token), Expires: m.expires, Token: []byte("welcome")}, nil
}

// A toyContext signs with its key, and encrypts by a mask.
type toyContext string

func (c toyContext) MIC(parts ...[]byte) ([]byte, error) {
	h := hmac.New(sha256.New, []byte(c))
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(nil)[:13], nil // of a length that needs padding
}

func (c toyContext) VerifyMIC(token, message []byte) error {
	if want, _ := c.MIC(message); !bytes.Equal(token, want) {
		return errors.New("bad MIC")
	}
	return nil
}

func (c toyContext) Wrap(message []byte) ([]byte, error) {
	out, _ := c.MIC(message)
	for _, b := range message {
		out = append(out, b^0x55)
	}
	return out, nil
}

func (c toyContext) Unwrap(token []byte) ([]byte, error) {
	if len(token) < 13 {
		return nil, errors.New("short")
	}
	var out []byte
	for _, b := range token[13:] {
		out = append(out, b^0x55)
	}
	return out, c.VerifyMIC(token[:13], out)
}

// The program that is served.
const (
	prog     = 200001
	procEcho = 1 // arguments come back, by reference
	procWho  = 2
	procBad  = 3 // GARBAGE_ARGS after some results
)

func serve(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	switch call.Procedure {
	case procNull:
	case procEcho:
		p := bytes.Clone(call.Args.Opaque(1 << 20))
		reply.Uint32(uint32(len(p)))
		reply.Ref(p, func() {})
		reply.Pad(len(p))
	case procWho:
		g := call.Cred.GSS
		reply.String(g.Principal)
		reply.Uint32(g.UID)
	case procBad:
		reply.Uint32(1)
		return oncrpc.GarbageArgs
	default:
		return oncrpc.ProcUnavail
	}
	return oncrpc.Success
}

// A rig is a server and a raw connection to it.
type rig struct {
	t   *testing.T
	srv *Server
	nc  net.Conn
	now atomic.Pointer[time.Time]
	xid uint32
	// ctx is the client's part of its context.
	ctx    toyContext
	handle []byte
	seq    uint32
}

func newRig(t *testing.T) *rig {
	now := time.Now()
	r := &rig{t: t, ctx: "key"}
	r.now.Store(&now)
	var err error
	r.srv, err = New(Config{
		Mechanism: &toy{now.Add(time.Hour)},
		Resolve:   func(_ context.Context, p string) (User, error) { return User{UID: uint32(len(p))}, nil },
		Now:       func() time.Time { return *r.now.Load() },
	})
	if err != nil {
		t.Fatal(err)
	}
	rpc := oncrpc.NewServer(oncrpc.Config{
		Security: r.srv,
		Programs: []oncrpc.Program{{Number: prog, MinVersion: 1, MaxVersion: 1, Handler: oncrpc.HandlerFunc(serve)}},
	})
	t.Cleanup(rpc.Close)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = rpc.Serve(ln)
	}()
	t.Cleanup(func() { rpc.Close(); <-done })
	if r.nc, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.nc.Close() })
	return r
}

// A message is a call, to be damaged before it is sent.
type message struct {
	version, gssProc, seq, service uint32
	handle                         []byte
	proc                           uint32
	verfFlavor                     uint32
	verf                           []byte // nil: the right one
	bodySeq                        uint32 // in a protected body
	args                           []byte
	body                           []byte // nil: args, protected as service says
}

func (r *rig) data(service, proc uint32, args []byte) message {
	r.seq++
	return message{version: 1, seq: r.seq, service: service, handle: r.handle, proc: proc, verfFlavor: 6, bodySeq: r.seq, args: args}
}

// encode returns the message as it is sent, without its mark.
func (r *rig) encode(m message) []byte {
	var e xdr.Encoder
	r.xid++
	for _, v := range []uint32{r.xid, 0, 2, prog, 1, m.proc, 6} {
		e.Uint32(v)
	}
	at := e.Reserve32()
	for _, v := range []uint32{m.version, m.gssProc, m.seq, m.service} {
		e.Uint32(v)
	}
	e.Opaque(m.handle)
	e.PutUint32At(at, uint32(e.Since(at)))
	verf := m.verf
	if verf == nil {
		verf, _ = r.ctx.MIC(e.Bytes())
	}
	e.Uint32(m.verfFlavor)
	e.Opaque(verf)
	plain := append(binary.BigEndian.AppendUint32(nil, m.bodySeq), m.args...)
	switch {
	case m.body != nil:
		e.Raw(m.body)
	case m.service == 2:
		mic, _ := r.ctx.MIC(plain)
		e.Opaque(plain)
		e.Opaque(mic)
	case m.service == 3:
		token, _ := r.ctx.Wrap(plain)
		e.Opaque(token)
	default:
		e.Raw(m.args)
	}
	return e.Bytes()
}

func (r *rig) send(m message) {
	r.t.Helper()
	b := r.encode(m)
	if _, err := r.nc.Write(append(binary.BigEndian.AppendUint32(nil, 1<<31|uint32(len(b))), b...)); err != nil {
		r.t.Fatal(err)
	}
}

// A reply is what came back.
type reply struct {
	xid        uint32
	denied     bool
	auth       oncrpc.AuthStat
	verfFlavor uint32
	verf       []byte
	stat       oncrpc.AcceptStat
	results    []byte
}

func (r *rig) receive() (out reply) {
	r.t.Helper()
	_ = r.nc.SetReadDeadline(time.Now().Add(time.Minute))
	var mark [4]byte
	if _, err := io.ReadFull(r.nc, mark[:]); err != nil {
		r.t.Fatal(err)
	}
	b := make([]byte, binary.BigEndian.Uint32(mark[:])&^(1<<31))
	if _, err := io.ReadFull(r.nc, b); err != nil {
		r.t.Fatal(err)
	}
	d := xdr.NewDecoder(b)
	out.xid = d.Uint32()
	d.Uint32()
	if out.denied = d.Uint32() == 1; out.denied {
		d.Uint32()
		out.auth = oncrpc.AuthStat(d.Uint32())
	} else {
		out.verfFlavor, out.verf = d.Uint32(), d.Opaque(400)
		out.stat = oncrpc.AcceptStat(d.Uint32())
		out.results = d.FixedOpaque(d.Remaining())
	}
	if d.Err() != nil {
		r.t.Fatalf("%x: %v", b, d.Err())
	}
	return out
}

func (r *rig) call(m message) reply {
	r.t.Helper()
	r.send(m)
	return r.receive()
}

func (r *rig) initMessage(token string) message {
	var e xdr.Encoder
	e.String(token)
	return message{version: 1, gssProc: procInit, verf: []byte{}, body: e.Bytes()}
}

// establish makes the rig's context.
func (r *rig) establish(who string) {
	r.t.Helper()
	got := r.call(r.initMessage(who))
	d := xdr.NewDecoder(got.results)
	r.handle = d.Opaque(100)
	major, minor, win := d.Uint32(), d.Uint32(), d.Uint32()
	token := d.String(100)
	mic, _ := r.ctx.MIC(binary.BigEndian.AppendUint32(nil, win))
	if d.Err() != nil || d.Remaining() != 0 || major != 0 || minor != 0 || win != windowSize || token != "welcome" ||
		got.verfFlavor != 6 || !bytes.Equal(got.verf, mic) {
		r.t.Fatalf("%+v", got)
	}
}

// open returns the results of a reply to m, after it has checked what protects them.
func (r *rig) open(m message, got reply) []byte {
	r.t.Helper()
	mic, _ := r.ctx.MIC(binary.BigEndian.AppendUint32(nil, m.seq))
	if got.denied || got.stat != oncrpc.Success || got.verfFlavor != 6 || !bytes.Equal(got.verf, mic) {
		r.t.Fatalf("%+v", got)
	}
	d := xdr.NewDecoder(got.results)
	plain := got.results
	switch m.service {
	case 1:
		return plain
	case 2:
		plain = d.Opaque(1 << 20)
		if err := r.ctx.VerifyMIC(d.Opaque(100), plain); err != nil {
			r.t.Fatal(err)
		}
	case 3:
		var err error
		if plain, err = r.ctx.Unwrap(d.Opaque(1 << 20)); err != nil {
			r.t.Fatal(err)
		}
	}
	if d.Err() != nil || d.Remaining() != 0 || binary.BigEndian.Uint32(plain) != m.seq {
		r.t.Fatalf("%x", got.results)
	}
	return plain[4:]
}

// len returns the number of contexts.
func (t *table) len() (n int) {
	for _, shard := range t {
		n += shard.Len()
	}
	return n
}
