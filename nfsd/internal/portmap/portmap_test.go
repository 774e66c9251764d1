package portmap

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

var (
	programs = []oncrpc.Program{
		{Number: programNFS, MinVersion: 3, MaxVersion: 3},
		{Number: 100021, MinVersion: 4, MaxVersion: 4, UDP: true},
	}
	table = Table(func(local netip.Addr) []Mapping { return Mappings(programs, netip.AddrPortFrom(local, 2049)) })
)

func newServer(t testing.TB, p oncrpc.Program) *oncrpc.Server {
	s := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{p}})
	t.Cleanup(s.Close)
	return s
}

func listen(t *testing.T, network, addr string, p oncrpc.Program) string {
	ln, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	s := newServer(t, p)
	go func() { _ = s.Serve(ln) }()
	return ln.Addr().String()
}

func TestLookup(t *testing.T) {
	mapper := netip.MustParseAddrPort(listen(t, "tcp", "127.0.0.1:0", table.Program()))
	if port, err := lookup(t.Context(), "tcp", netip.Addr{}, mapper, programNFS, 3); port != 2049 || err != nil {
		t.Errorf("NFS: got port %d, %v", port, err)
	}
	if _, err := lookup(t.Context(), "tcp", mapper.Addr(), mapper, 9, 1); !errors.Is(err, errNotRegistered) {
		t.Errorf("unknown program: got %v", err)
	}
}

func TestServerOverUDP(t *testing.T) {
	s, at := newServer(t, table.Program()), netip.MustParseAddrPort("[fd00::5]:111")
	call := func(proc uint32, m Mapping) []byte {
		return s.ServeDatagram((&oncrpc.Request{Program: program, Version: 4, Procedure: proc, Encode: m.encode}).Marshal(), at, at)
	}
	for _, c := range []struct {
		proc, program, version uint32
		want                   string
	}{
		{procGetAddr, 100021, 1, "fd00::5.8.1"},
		{procGetVersAddr, 100021, 4, "fd00::5.8.1"},
		{procGetVersAddr, 100021, 1, ""},
		{procGetAddr, programNFS, 3, ""},
	} {
		_, d, err := oncrpc.ParseReply(call(c.proc, Mapping{Program: c.program, Version: c.version}))
		if err != nil {
			t.Fatal(err)
		}
		if got := d.String(maxString); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
	if _, d, err := oncrpc.ParseReply(call(procSet, Mapping{9, 1, "udp6", at})); err != nil || d.Bool() {
		t.Errorf("SET did not return false: %v", err)
	}
	if _, _, err := oncrpc.ParseReply(call(procDump, Mapping{})); err == nil {
		t.Error("DUMP succeeded")
	}
	if call(procCallIt, Mapping{}) != nil {
		t.Error("CALLIT was answered")
	}
}

// fakeRPCBind treats every caller as root, who may remove any entry.
type fakeRPCBind struct {
	mu      sync.Mutex
	entries []Mapping
}

func (b *fakeRPCBind) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := decodeMapping(call.Args)
	same := func(e Mapping) bool { return e == Mapping{m.Program, m.Version, m.NetID, e.Addr} }
	switch call.Procedure {
	case procDump:
		encodeDump(reply, b.entries, 3)
	case procUnset:
		b.entries = slices.DeleteFunc(b.entries, same)
		reply.Bool(true)
	case procSet:
		free := !slices.ContainsFunc(b.entries, same)
		if reply.Bool(free); free {
			b.entries = append(b.entries, m)
		}
	}
	return oncrpc.Success
}

func TestRegistration(t *testing.T) {
	own, other := table(netip.MustParseAddr("127.0.0.1")), table(netip.IPv4Unspecified())
	for name, c := range map[string]struct{ before, registered, foreign []Mapping }{
		"empty": {nil, own, nil},
		"crash": {own[:2], own, nil},
		"lockd": {other[1:2], []Mapping{other[1], own[0]}, other[1:2]},
		"nfsd":  {[]Mapping{other[0], own[1]}, other[:1], other[:1]},
	} {
		t.Run(name, func(t *testing.T) {
			b := &fakeRPCBind{entries: slices.Clone(c.before)}
			check := func(want []Mapping) {
				t.Helper()
				b.mu.Lock()
				defer b.mu.Unlock()
				if !slices.Equal(b.entries, want) {
					t.Errorf("got entries %v, want %v", b.entries, want)
				}
			}
			r := Registration{listen(t, "unix", filepath.Join(t.TempDir(), "s"), oncrpc.Program{Number: program, MaxVersion: 4, Handler: b}), own}
			conflict := &ConflictError{}
			if err := r.Register(t.Context()); err != nil && !errors.As(err, &conflict) || !slices.Equal(conflict.Taken, c.foreign) {
				t.Errorf("got %v, want conflicts with %v", err, c.foreign)
			}
			check(c.registered)
			if err := r.Unregister(t.Context()); err != nil {
				t.Error(err)
			}
			check(c.foreign)
		})
	}
}

// FuzzPortmap uses its input as the arguments of a call, and as each layer of a reply.
func FuzzPortmap(f *testing.F) {
	s, at := newServer(f, table.Program()), netip.MustParseAddrPort("127.0.0.1:111")
	dump := xdr.NewEncoder(nil)
	encodeDump(dump, table(at.Addr()), 3)
	for proc := range uint8(13) {
		f.Add(2+proc%3, proc, dump.Bytes()[4*(proc%2):])
	}
	f.Fuzz(func(t *testing.T, version, proc uint8, b []byte) {
		call := oncrpc.Request{Program: program, Version: uint32(version), Procedure: uint32(proc)}
		if s.ServeDatagram(append(call.Marshal(), b...), at, at); s.Stats().Panics != 0 {
			t.Fatal("the handler panicked")
		}
		record, _ := readRecord(bytes.NewReader(b))
		_, _, _ = oncrpc.ParseReply(record)
		all, _ := decodeDump(xdr.NewDecoder(b))
		for _, m := range all {
			if got := parseAddr(FormatAddr(m.Addr)); got.Port() != m.Addr.Port() || got.Addr() != m.Addr.Addr().WithZone("") {
				t.Fatalf("%v became %v", m.Addr, got)
			}
		}
	})
}
