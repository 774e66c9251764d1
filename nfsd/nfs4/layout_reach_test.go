package nfs4

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

func TestUnreachableDataServer(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		cb := &cbClient{slots: map[uint32]uint32{}}
		x.r.callbacks = []oncrpc.Program{cb.program()}
		x.a = x.client(3, 700)
		sid := x.a.open("/main/p/a").sid
		records, err := x.r.p.cfg.Clients.Load(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		x.r.p.cfg.ClientsAt = func(server netip.Addr) []vfs.ClientRecord {
			return slices.DeleteFunc(slices.Clone(records), func(r vfs.ClientRecord) bool {
				return r.ID == x.a.s.clientID && server.String() == "127.0.0.8" // it serves the first MiB
			})
		}
		stall := func() grantedLayout { // fails if the client is restricted
			t.Helper()
			l := x.layout(sid, proto.LayoutIOModeRW)
			x.onFile(proto.OK, unstableWrite(sid)) // sent before the layout arrived
			x.r.advance(pnfs.MinStall)
			return l
		}
		stall()
		x.onFile(proto.OK, readOp(sid, 1<<20, 4))
		x.onFile(proto.OK, layoutreturnOp(stall().sid, proto.LayoutIOModeAny), readOp(sid, 0, 4))
		stall()
		x.onFile(proto.OK, setSize(sid, 0), unstableWrite(sid), setSize(sid, layoutThreshold))

		stall()
		x.onFile(proto.OK, readOp(sid, 0, 4), readOp(sid, 0, 4))
		x.onFile(proto.ErrLayoutunavailable, layoutgetOp(sid, proto.LayoutIOModeRead, 4096))
		x.wantUnreachable("map[]") // an outage may have caused one timeout
		x.b.want(proto.OK, putfh(x.file.fh), layoutgetOp(x.b.open("/main/p/a").sid, proto.LayoutIOModeRead, 4096))
		synctest.Wait()
		if !slices.Equal(cb.ops, []proto.CBOp{proto.CBLayoutrecall}) {
			t.Errorf("got callbacks %v, want one CB_LAYOUTRECALL", cb.ops)
		}

		restrictedFor := func(d time.Duration, reported string) {
			t.Helper()
			x.r.advance(d - time.Second)
			x.onFile(proto.ErrLayoutunavailable, layoutgetOp(sid, proto.LayoutIOModeRead, 4096))
			x.wantUnreachable(reported)
			x.r.advance(time.Second)
			x.layout(sid, proto.LayoutIOModeRead)
			x.wantUnreachable("map[]")
		}
		timeOut := func() {
			stall()
			x.onFile(proto.OK, readOp(sid, 0, 4))
		}
		restrictedFor(5*time.Minute, "map[]")
		for _, minutes := range []time.Duration{10, 20, 40, 80, 120, 120} {
			timeOut()
			restrictedFor(minutes*time.Minute, "map[127.0.0.8:[127.0.0.3]]")
		}
		x.r.advance(2 * time.Hour)
		timeOut()
		restrictedFor(5*time.Minute, "map[]")
	})
}

func TestDataServerBecomesUnreachable(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		records, err := x.r.p.cfg.Clients.Load(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range records {
			records[i].ID = x.ds.clientID
		}
		x.r.p.cfg.ClientsAt = func(netip.Addr) []vfs.ClientRecord { return records }
		bypass := func(lapsed bool, want proto.Status) {
			t.Helper()
			x.r.p.cfg.Conflict = func(context.Context, uint64) bool { return lapsed }
			x.layout(x.file.sid, proto.LayoutIOModeRW)
			x.r.advance(pnfs.MinStall)
			x.onFile(proto.OK, unstableWrite(x.file.sid))
			synctest.Wait()
			x.onFile(want, layoutgetOp(x.file.sid, proto.LayoutIOModeRW, 4096))
		}
		bypass(false, proto.OK)

		// The client has also mounted the data server, and must keep its open there.
		x.ds.mustOpen(x.mem.AppendHandle(nil, x.files["/main/p/a"]), openHow{name: "f", access: proto.ShareAccessBoth})
		bypass(true, proto.OK)

		if err := x.mem.ReleaseClient(t.Context(), x.ds.clientID); err != nil {
			t.Fatal(err)
		}
		bypass(true, proto.ErrLayoutunavailable)
	})
}

func (x *layoutRig) wantUnreachable(want string) {
	x.t.Helper()
	if got := fmt.Sprint(x.r.p.UnreachableDataServers()); got != want {
		x.t.Errorf("unreachable data servers: got %s, want %s", got, want)
	}
}

func TestProbesKeepDataServerOutOfLayouts(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		cb := &cbClient{slots: map[uint32]uint32{}}
		x.r.callbacks = []oncrpc.Program{cb.program()}
		x.a = x.client(3, 700)
		var repaired atomic.Bool
		x.r.p.cfg.ProbeClient = func(_ context.Context, server netip.AddrPort, _ netip.Addr) (bool, error) {
			return repaired.Load() || server.Addr().String() != "127.0.0.8", nil
		}
		resets := make(chan string, 10)
		x.r.p.cfg.ResetClient = func(_ context.Context, server, client netip.Addr) { resets <- fmt.Sprint(server, client) }
		go x.r.p.refreshProbes(t.Context())
		sid := x.a.open("/main/p/a").sid
		check := func(want proto.Status, unreachable string) {
			t.Helper()
			x.onFile(want, layoutgetOp(sid, proto.LayoutIOModeRead, 4096)) // one server alone gets no layout
			x.wantUnreachable(unreachable)
		}
		check(proto.ErrLayoutunavailable, "map[127.0.0.8:[127.0.0.3]]")

		repaired.Store(true)
		time.Sleep(pnfs.ProbeEvery + time.Second)
		check(proto.OK, "map[]")

		// The client keeps using its layout, and asks for no other.
		for range 80 {
			time.Sleep(pnfs.ProbeEvery)
			x.onFile(proto.OK)
		}
		repaired.Store(false)
		time.Sleep(2 * pnfs.ProbeEvery)
		x.wantUnreachable("map[127.0.0.8:[127.0.0.3]]")
		if len(resets) != 1 || <-resets != "127.0.0.8 127.0.0.3" {
			t.Error("the data server was not asked exactly once to reset the client's connections")
		}
		check(proto.ErrLayoutunavailable, "map[127.0.0.8:[127.0.0.3]]")
		if synctest.Wait(); !slices.Equal(cb.ops, []proto.CBOp{proto.CBLayoutrecall}) {
			t.Errorf("got callbacks %v, want one CB_LAYOUTRECALL", cb.ops)
		}
	})
}

// A client whose firewall drops all probes, or that cannot be probed, still gets layouts.
func TestInconclusiveProbes(t *testing.T) {
	for _, err := range []error{nil, cluster.EAGAIN} {
		layoutTest(t, func(_ *testing.T, x *layoutRig) {
			x.r.p.cfg.ProbeClient = func(context.Context, netip.AddrPort, netip.Addr) (bool, error) { return false, err }
			x.layout(x.file.sid, proto.LayoutIOModeRead)
			x.wantUnreachable("map[]")
		})
	}
}
