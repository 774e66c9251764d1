package failover

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// Addrs returns the addresses on which clients are served.
func (f *FrontEnd) Addrs() (out []string) {
	for _, a := range f.server.Addrs() {
		out = append(out, a.String())
	}
	for _, x := range f.floating() {
		out = append(out, netip.AddrPortFrom(x.prefix.Addr(), f.server.Port()).String())
	}
	return out
}

// LastRequest returns when a client on another machine last sent a request to an address, or the zero time.
// own is this machine's address on that network, which its own clients use unless they use the same address.
func (f *FrontEnd) LastRequest(addr, own netip.Addr) time.Time {
	return f.server.LastRequest(addr, func(client netip.Addr) bool { return isLocal(client, addr, own) })
}

// LastArrival is like LastRequest, but counts only the first request of the latest connection.
func (f *FrontEnd) LastArrival(addr, own netip.Addr) time.Time {
	client, at := f.server.LastArrival(addr)
	if isLocal(client, addr, own) {
		return time.Time{}
	}
	return at
}

func isLocal(client, addr, own netip.Addr) bool {
	return client == addr || client == own || client.IsLoopback()
}

// PortAt returns the port on which the front-end listens at a static address, or 0.
func (f *FrontEnd) PortAt(own netip.Addr) uint16 {
	for _, a := range f.server.Addrs() {
		at, err := netip.ParseAddrPort(a.String())
		wildcard := at.Addr().IsUnspecified() && (at.Addr().Is6() || own.Is4()) // an IPv6 wildcard socket also accepts IPv4
		if err == nil && (wildcard || at.Addr() == own) {
			return at.Port()
		}
	}
	return 0
}

// Notices describes failures of UDP and the portmapper.
func (f *FrontEnd) Notices() []string { return f.server.Notices() }

// RDMAProblems says why the front-end, or one of its floating addresses, cannot serve RDMA although it should.
func (f *FrontEnd) RDMAProblems() (list problem.List) {
	self := string(f.cfg.Self)
	if err := f.server.RDMAError(); err != nil {
		list.Add(problem.RDMAUnavailable, self, "node %s cannot serve NFS over RDMA: %v", self, err)
	}
	faults := f.server.RDMAAddressFaults()
	for _, addr := range slices.SortedFunc(maps.Keys(faults), netip.Addr.Compare) {
		list.Add(problem.AddressWithoutRDMA, addr.String(), "RDMA clients cannot reach address %s on node %s: %v", addr, self, faults[addr])
	}
	return list
}

// maxNameClashes bounds the result of NameProblems.
const maxNameClashes = 10

// NameProblems describes the client names that several machines use at this node's addresses.
func (f *FrontEnd) NameProblems() (list problem.List) {
	clashes := f.own.Load().program.NameClashes()
	for _, c := range clashes[:min(len(clashes), maxNameClashes)] {
		name := fmt.Sprintf("%.200q", c.Name)
		where := strings.Join(c.Addresses, " and ")
		if len(c.Addresses) == 1 {
			where = "behind " + where
		}
		list.Add(problem.ClientNameClash, name[1:len(name)-1],
			"the clients %s have the same name %s, so they take each other's locks or cannot mount", where, name)
	}
	return list
}

// ServesRDMA reports whether the front-end could take the RDMA clients of an address.
func (f *FrontEnd) ServesRDMA() bool { return f.server.ServesRDMA() }

// FS returns the front-end's file system.
func (f *FrontEnd) FS() *vfs.System { return f.fs }

// Stats returns the counters of the RPC server.
func (f *FrontEnd) Stats() oncrpc.Stats { return f.server.Stats() }

// ConnectionProblems reports that nfs.max_connections has recently turned a client away.
func (f *FrontEnd) ConnectionProblems() (list problem.List) {
	c, self := f.Stats().Crowding, string(f.cfg.Self)
	if c.Limit == 0 {
		return nil
	}
	busiest := ""
	if c.BusiestConns > 1 {
		busiest = fmt.Sprintf(", and client %s has %d connections", c.Busiest, c.BusiestConns)
	}
	list.Add(problem.ConnectionLimit, self, "node %s refuses client connections: nfs.max_connections is %d%s", self, c.Limit, busiest)
	return list
}

// MemoryQueues describes the calls that wait for the memory of requests and of replies.
func (f *FrontEnd) MemoryQueues() (requests, replies ioqueue.Stats) {
	return f.server.RequestQueue(), f.server.ReplyQueue()
}

// An Identity is an identity that a front-end serves, with its NFSv4 program.
type Identity struct {
	registry.Identity
	Program *nfs4.Program
}

// Served returns the node's own identity, then the floating ones in address order.
func (f *FrontEnd) Served() []Identity {
	own := f.own.Load()
	all := []Identity{{own.id, own.program}}
	for _, x := range f.floating() {
		if s := x.current(); s != nil {
			all = append(all, Identity{s.id, s.program})
		}
	}
	return all
}

// Held returns the floating addresses that are configured on an interface.
func (f *FrontEnd) Held() []netip.Prefix {
	if f.holder == nil {
		return nil
	}
	return f.holder.Held()
}

// Probe describes the host that uses an address, or returns "". See address.Holder.Probe.
func (f *FrontEnd) Probe(ctx context.Context, p netip.Prefix) (user string, err error) {
	if f.holder == nil {
		return "", nil
	}
	return f.holder.Probe(ctx, p)
}

// ReceivedOpens returns the open state received for an epoch of a floating address, and
// the node and epoch it came from. parts is nil unless all of it has arrived.
func (f *FrontEnd) ReceivedOpens(addr netip.Addr, epoch uint32) (from cluster.NodeID, fromEpoch uint32, parts [][]byte) {
	if x := f.floatingIPOf(addr); x != nil {
		if b := x.inherited(epoch); b != nil {
			return b.from, b.fromEpoch, b.parts
		}
	}
	return "", 0, nil
}
