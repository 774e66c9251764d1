package gss

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func opaque(n int) []byte {
	var e xdr.Encoder
	e.Opaque(bytes.Repeat([]byte("x"), n))
	return e.Bytes()
}

// TestServices calls with each service, and arguments and results of sizes that need padding.
func TestServices(t *testing.T) {
	r := newRig(t)
	r.establish("alice")
	for service := uint32(1); service <= 3; service++ {
		for _, n := range []int{0, 1, 3, 4, 5, 4096, 100001} {
			m := r.data(service, procEcho, opaque(n))
			if got := r.open(m, r.call(m)); !bytes.Equal(got, m.args) {
				t.Errorf("service %d: %d bytes came back as %d", service, len(m.args), len(got))
			}
		}
		m := r.data(service, procWho, nil)
		d := xdr.NewDecoder(r.open(m, r.call(m)))
		if who, uid := d.String(100), d.Uint32(); who != "alice" || uid != 5 {
			t.Errorf("service %d: %s is %d", service, who, uid)
		}
		// Other results than those of SUCCESS are not protected (RFC 2203 §5.3.3.2).
		for proc, want := range map[uint32]oncrpc.AcceptStat{procBad: oncrpc.GarbageArgs, 99: oncrpc.ProcUnavail} {
			m := r.data(service, proc, nil)
			if got := r.call(m); got.stat != want || got.verfFlavor != 6 || len(got.results) != 0 {
				t.Errorf("service %d, procedure %d: %+v", service, proc, got)
			}
		}
	}
}

// TestRefused has a case for each error of RFC 2203 §5.2.3.2 and §5.3.3.
func TestRefused(t *testing.T) {
	r := newRig(t)
	r.establish("alice")
	handle := bytes.Clone(r.handle)
	for _, c := range []struct {
		name    string
		service uint32
		damage  func(*message)
		want    oncrpc.AuthStat // AuthOK: GARBAGE_ARGS
	}{
		{"version", 1, func(m *message) { m.version = 2 }, oncrpc.AuthBadCred},
		{"version 0", 1, func(m *message) { m.version = 0 }, oncrpc.AuthBadCred},
		{"version of a new context", 1, func(m *message) { m.version, m.gssProc = 2, procInit }, oncrpc.AuthRejectedCred},
		{"control procedure", 1, func(m *message) { m.gssProc = 4 }, oncrpc.AuthBadCred},
		{"service 0", 1, func(m *message) { m.service = 0 }, oncrpc.AuthBadCred},
		{"service 4", 1, func(m *message) { m.service = 4 }, oncrpc.AuthBadCred},
		{"no handle", 1, func(m *message) { m.handle = nil }, oncrpc.GSSCredProblem},
		{"unknown handle", 1, func(m *message) { m.handle = make([]byte, handleSize) }, oncrpc.GSSCredProblem},
		{"over MAXSEQ", 1, func(m *message) { m.seq = maxSeq + 1 }, oncrpc.GSSCtxProblem},
		{"checksum of the header", 1, func(m *message) { m.verf = make([]byte, 13) }, oncrpc.GSSCredProblem},
		{"verifier without checksum", 1, func(m *message) { m.verf = []byte{} }, oncrpc.GSSCredProblem},
		{"verifier of another flavor", 1, func(m *message) { m.verfFlavor = 0 }, oncrpc.GSSCredProblem},
		{"integrity: other sequence number", 2, func(m *message) { m.bodySeq++ }, oncrpc.AuthOK},
		{"privacy: other sequence number", 3, func(m *message) { m.bodySeq++ }, oncrpc.AuthOK},
		{"integrity: in the clear", 2, func(m *message) { m.body = opaque(4) }, oncrpc.AuthOK},
		{"privacy: in the clear", 3, func(m *message) { m.body = opaque(4) }, oncrpc.AuthOK},
		{"integrity: no body", 2, func(m *message) { m.body = []byte{} }, oncrpc.AuthOK},
		{"privacy: no body", 3, func(m *message) { m.body = []byte{} }, oncrpc.AuthOK},
		{"integrity: wrong checksum", 2, func(m *message) { m.body = append(opaque(8), opaque(13)...) }, oncrpc.AuthOK},
		{"destroying by a procedure", 1, func(m *message) { m.gssProc, m.proc = procDestroy, procEcho }, oncrpc.AuthBadCred},
		{"new context by a procedure", 1, func(m *message) { m.gssProc, m.handle, m.verfFlavor, m.verf = procInit, nil, 0, []byte{} }, oncrpc.AuthBadCred},
		{"new context with a verifier", 1, func(m *message) { m.gssProc, m.handle, m.proc = procInit, nil, 0 }, oncrpc.AuthBadVerf},
		{"new context with a handle", 1, func(m *message) { m.gssProc, m.proc, m.verfFlavor, m.verf = procInit, 0, 0, []byte{} }, oncrpc.AuthBadCred},
		{"continuing what is not there", 1, func(m *message) { m.gssProc, m.proc, m.verfFlavor, m.verf = procContinueInit, 0, 0, []byte{} }, oncrpc.AuthBadCred},
	} {
		m := r.data(c.service, procEcho, opaque(4))
		c.damage(&m)
		got := r.call(m)
		switch {
		case c.want == oncrpc.AuthOK && (got.denied || got.stat != oncrpc.GarbageArgs || got.verfFlavor != 6):
			t.Errorf("%s: %+v, want GARBAGE_ARGS", c.name, got)
		case c.want != oncrpc.AuthOK && (!got.denied || got.auth != c.want):
			t.Errorf("%s: %+v, want auth_stat %d", c.name, got, c.want)
		}
		// Nothing of it has harmed the context.
		m = r.data(1, procEcho, opaque(4))
		if !bytes.Equal(m.handle, handle) || !bytes.Equal(r.open(m, r.call(m)), m.args) {
			t.Fatalf("after %s: the context is gone", c.name)
		}
	}
}

// TestReplay checks that a sequence number is good once, whoever sends it, and that
// the answer to a replay is silence (RFC 2203 §5.3.3.1).
func TestReplay(t *testing.T) {
	r := newRig(t)
	r.establish("alice")
	m := r.data(1, procEcho, opaque(4))
	r.open(m, r.call(m))
	r.send(m)
	next := r.data(1, procEcho, opaque(8))
	r.send(next)
	if got := r.receive(); got.xid != r.xid {
		t.Fatalf("a replay is answered: %+v", got)
	}
	// A call that is no good does not use up its number.
	bad := r.data(1, procEcho, opaque(4))
	good := bad
	bad.verf = make([]byte, 13)
	if got := r.call(bad); got.auth != oncrpc.GSSCredProblem {
		t.Fatalf("%+v", got)
	}
	r.open(good, r.call(good))
}

func TestContextEnds(t *testing.T) {
	r := newRig(t)
	t.Run("destroyed", func(t *testing.T) {
		r.establish("alice")
		m := r.data(1, procNull, nil)
		m.gssProc = procDestroy
		r.open(m, r.call(m))
		if got := r.call(r.data(1, procNull, nil)); got.auth != oncrpc.GSSCredProblem {
			t.Errorf("%+v", got)
		}
	})
	t.Run("expired", func(t *testing.T) {
		r.establish("alice")
		later := r.now.Load().Add(time.Hour)
		r.now.Store(&later)
		if got := r.call(r.data(1, procNull, nil)); got.auth != oncrpc.GSSCtxProblem {
			t.Errorf("%+v", got)
		}
		if n := r.srv.table.len(); n != 0 {
			t.Errorf("%d contexts", n)
		}
	})
}

func TestContextRefused(t *testing.T) {
	r := newRig(t)
	for token, want := range map[string][2]uint32{"bad": {StatusDefectiveToken, 7}, "broken": {StatusFailure, 0}} {
		got := r.call(r.initMessage(token))
		d := xdr.NewDecoder(got.results)
		handle, major, minor, win, out := d.Opaque(100), d.Uint32(), d.Uint32(), d.Uint32(), d.Opaque(100)
		if got.denied || got.stat != oncrpc.Success || got.verfFlavor != 0 || len(handle) != 0 || len(out) != 0 ||
			major != want[0] || minor != want[1] || win != 0 || d.Err() != nil {
			t.Errorf("%s: %+v", token, got)
		}
	}
	for _, body := range [][]byte{{}, {0, 0, 0, 9}, {0, 1, 0, 4}, append(opaque(4), 0)} {
		m := r.initMessage("")
		m.body = body
		if got := r.call(m); got.denied || got.stat != oncrpc.GarbageArgs || got.verfFlavor != 0 {
			t.Errorf("%x: %+v", body, got)
		}
	}
	if r.srv.table.len() != 0 {
		t.Error("there is a context")
	}
}

// FuzzAdmit checks that whatever comes, nothing is executed that was not signed.
func FuzzAdmit(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0}, []byte{}, []byte{0, 0, 0, 1, 'a', 0, 0, 0}, uint32(0))
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 2, 0, 0, 0, 0}, []byte("verf"), opaque(8), uint32(6))
	s, err := New(Config{
		Mechanism: &toy{time.Now().Add(time.Hour)},
		Resolve:   func(context.Context, string) (User, error) { return User{}, nil },
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, cred, verf, body []byte, flavor uint32) {
		a := s.Admit(&oncrpc.SecuredCall{
			Call: &oncrpc.Call{}, Peer: &net.TCPAddr{}, Header: cred, Cred: cred,
			VerfFlavor: oncrpc.Flavor(flavor), Verf: verf, Body: body,
		})
		if a.Action == oncrpc.Execute || a.Action == oncrpc.Drop {
			t.Fatalf("%+v", a)
		}
	})
}
