package nlm

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// A rig is a cluster with one file, two identities and three clients, without sockets.
// a calls identity 1; b and c call identity 2.
type rig struct {
	t       testing.TB
	fs      *memfs.FS
	file    vfs.File
	waiters *lockwait.Table
	exports atomic.Pointer[exports.Table]
	limit   int // of the next Server
	meter   Meter
	lapsed  uint64 // an NFSv4 client whose lease has ended
	xid     atomic.Uint32
	epoch   atomic.Uint32
	nodes   [3]atomic.Pointer[node]
	a, b, c *host

	suspended atomic.Bool // the volume is changing pools
	grace     atomic.Bool
	missed    atomic.Bool // the hosts have missed a grace period
}

// movableFS lets a rig suspend its volume.
type movableFS struct {
	*memfs.FS
	suspended *atomic.Bool
}

func (fs movableFS) Suspended(vfs.VolumeID) bool  { return fs.suspended.Load() }
func (movableFS) Absent(vfs.VolumeID) *vfs.Absent { return nil }

func (movableFS) VolumeRoot(*vfs.Request, vfs.VolumeID) (vfs.File, vfs.Attr, error) {
	return vfs.File{}, vfs.Attr{}, cluster.ESTALE
}

type node struct {
	rpc  *oncrpc.Server
	stop func()
}

func rigTest(t *testing.T, test func(*rig)) {
	bubble.Test(t, func(t *testing.T) { test(newRig(t)) })
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, fs: memfs.New(memfs.Options{}), waiters: lockwait.NewTable(nil, nil), limit: maxHoldings}
	r.exports.Store(exports.Open())
	dir, _, err := r.fs.Lookup(r.root(), vfs.Root, "main")
	r.ok(err)
	made, err := r.fs.Create(r.root(), dir, "f", vfs.CreateArgs{Type: cluster.TypeRegular, Attr: vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o600}})
	r.ok(err)
	r.file = made.File
	r.a, r.b, r.c = r.host("a", 1, 1), r.host("b", 2, 2), r.host("c", 3, 2)
	r.start(1)
	r.start(2)
	return r
}

func (r *rig) root() *vfs.Request { return vfs.NewRequest(context.Background(), vfs.Cred{}) }

func (r *rig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// start serves an identity with a new Server.
func (r *rig) start(id cluster.IdentityID) {
	v4, err := nfs4test.New(nfs4.Config{
		FS: movableFS{r.fs, &r.suspended}, Identity: id, Epoch: r.epoch.Add(1), ServerOwner: fmt.Sprint("test", id), Scope: "test", StateKey: [32]byte{1}, Waiters: r.waiters,
		Exports: exports.NewService(exports.Config{Table: r.exports.Load, Resolver: brokenResolver{}}),
		Grace:   r.grace.Load,
		Monitor: func(context.Context, netip.Addr, netip.Addr) (bool, error) { return r.missed.Load(), nil },
		Conflict: func(ctx context.Context, client uint64) bool {
			return client == r.lapsed && r.fs.ReleaseClient(ctx, client) == nil
		},
	})
	r.ok(err)
	s := New(v4.Shared(), r.dial, &r.meter)
	s.limit = r.limit
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	n := &node{rpc: oncrpc.NewServer(oncrpc.Config{Programs: s.Programs()})}
	n.stop = sync.OnceFunc(func() {
		v4.Abandon()
		cancel()
		wg.Wait()
		n.rpc.Close()
	})
	r.nodes[id].Store(n)
	r.t.Cleanup(n.stop)
	wg.Go(func() { s.Run(ctx) })
}

func (r *rig) failover(id cluster.IdentityID) {
	r.nodes[id].Load().stop()
	r.start(id)
}

func (r *rig) export(rules ...string) {
	parsed, err := exports.ParseEntry("/", rules)
	r.ok(err)
	r.exports.Store(&exports.Table{
		Version: r.exports.Load().Version + 1,
		Exports: []exports.Export{{Path: "/", Dir: exports.Dir(vfs.Root), Rules: parsed.Rules}},
	})
}

// settle advances the fake clock past all timeouts and retries.
func settle() {
	time.Sleep(10 * time.Second)
	synctest.Wait()
}

// A host is a client with one process. Like Linux, it accepts a grant only while it waits.
type host struct {
	rig            *rig
	name           string
	addr           netip.AddrPort
	identity       cluster.IdentityID
	state          uint32
	offset, length uint64
	shared         bool
	reclaim        bool

	waiting, down atomic.Bool
	deaf          atomic.Bool // grants are lost
	mute          atomic.Bool // answers to grants are lost
	results       []string
}

func (r *rig) host(name string, n byte, id cluster.IdentityID) *host {
	return &host{rig: r, name: name, addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, n}), 700), identity: id, state: 3}
}

func (h *host) server() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 1, byte(h.identity)}) }

func (h *host) marshal(prog, vers, proc uint32, encode func(*xdr.Encoder)) []byte {
	return (&oncrpc.Request{
		XID: h.rig.xid.Add(1), Program: prog, Version: vers, Procedure: proc, Encode: encode,
		Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{}},
	}).Marshal()
}

func (h *host) deliver(call []byte) []byte {
	return h.rig.nodes[h.identity].Load().rpc.ServeDatagram(call, netip.AddrPortFrom(h.server(), 2049), h.addr)
}

func (h *host) encodeNames(e *xdr.Encoder) {
	e.String(h.name)
	e.Opaque(h.rig.fs.AppendHandle(nil, h.rig.file))
	e.String("7@" + h.name)
}

// request returns a call about the host's range. LOCK is blocking.
func (h *host) request(proc uint32) []byte {
	is := func(procs ...uint32) bool { return slices.Contains(procs, proc) }
	return h.marshal(program, version, proc, func(e *xdr.Encoder) {
		e.String("cookie")
		if !is(procUnlock, procUnlockMsg) {
			if !is(procTest, procTestMsg) {
				e.Bool(true)
			}
			e.Bool(!h.shared)
		}
		h.encodeNames(e)
		e.Uint32(7)
		e.Uint64(h.offset)
		e.Uint64(h.length)
		if is(procLock, procLockMsg, procNMLock) {
			e.Bool(h.reclaim)
			e.Uint32(h.state)
		}
	})
}

// expect delivers a call and returns the results that follow the status.
func (h *host) expect(call []byte, want status) *xdr.Decoder {
	h.rig.t.Helper()
	_, d, err := oncrpc.ParseReply(h.deliver(call))
	h.rig.ok(err)
	if cookie, got := d.String(maxNetobj), status(d.Uint32()); cookie != "cookie" || got != want {
		h.rig.t.Fatalf("%s: got status %d with cookie %q, want status %d", h.name, got, cookie, want)
	}
	return d
}

func (h *host) do(proc uint32, want status) *xdr.Decoder {
	h.rig.t.Helper()
	h.waiting.Store(want == blocked)
	defer synctest.Wait()
	return h.expect(h.request(proc), want)
}

func (h *host) share(proc uint32, access, deny uint8) []byte {
	return h.marshal(program, version, proc, func(e *xdr.Encoder) {
		e.String("cookie")
		h.encodeNames(e)
		e.Uint32(uint32(deny))
		e.Uint32(uint32(access))
		e.Bool(h.reclaim)
	})
}

// announce sends SM_NOTIFY or FREE_ALL.
func (h *host) announce(prog, vers, proc uint32) {
	_, _, err := oncrpc.ParseReply(h.deliver(h.marshal(prog, vers, proc, func(e *xdr.Encoder) {
		e.String(h.name)
		e.Uint32(h.state)
	})))
	h.rig.ok(err)
}

// holds checks the locks of the host's process. "w0:9" is a write lock; -1 is the end.
func (h *host) holds(want string) {
	h.rig.t.Helper()
	synctest.Wait()
	var got []string
	holders, err := h.rig.fs.Holders(h.rig.root(), cluster.FirstNLMClient, cluster.LastNLMClient)
	h.rig.ok(err)
	for client, encoded := range holders {
		if owner, _ := nlmhost.Decode(encoded); owner.Addr == h.addr.Addr() {
			locks, err := h.rig.fs.Locks(h.rig.root(), h.rig.file, client)
			h.rig.ok(err)
			for _, l := range locks {
				got = append(got, fmt.Sprintf("%s%d:%d", map[bool]string{false: "r", true: "w"}[l.Exclusive], l.Start, int64(l.End)))
			}
		}
	}
	if strings.Join(got, " ") != want {
		h.rig.t.Fatalf("%s holds %q, want %q", h.name, got, want)
	}
}

const wholeFile = "w0:-1"

// wasGranted checks that the host has accepted a grant and holds the lock.
func (h *host) wasGranted() {
	h.rig.t.Helper()
	if h.holds(wholeFile); h.waiting.Load() {
		h.rig.t.Fatalf("%s has the lock but was not told", h.name)
	}
}

func (r *rig) dial(_ context.Context, route Route) (Conn, error) {
	for _, h := range []*host{r.a, r.b, r.c} {
		if route == (Route{"udp", h.server(), h.addr.Addr()}) {
			return h, nil
		}
	}
	r.t.Errorf("callback over %v, which no request took", route)
	return nil, net.ErrClosed
}

func (h *host) Close() error { return nil }

func (h *host) Call(_ context.Context, proc uint32, _ []byte) (*xdr.Decoder, error) {
	if h.down.Load() || proc != procNull {
		return nil, net.ErrClosed
	}
	return xdr.NewDecoder(nil), nil
}

func (h *host) Send(_ context.Context, proc uint32, args []byte) error {
	d := xdr.NewDecoder(args)
	cookie := d.String(maxNetobj)
	if proc != procGrantedMsg {
		h.results = append(h.results, fmt.Sprint(proc, " ", cookie, " ", d.Uint32()))
		return nil
	}
	if h.deaf.Load() || h.down.Load() {
		return nil
	}
	if accepted := h.waiting.Swap(false); !h.mute.Load() {
		h.deliver(h.marshal(program, version, procGrantedRes, func(e *xdr.Encoder) {
			e.String(cookie)
			e.Bool(!accepted)
		}))
	}
	return nil
}
