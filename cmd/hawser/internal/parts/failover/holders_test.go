package failover

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
)

// TestHoldersAreListed drops one NFSv3 lock in a pool with two addresses. Its host must be listed as untold for the address
// at which it has taken the lock, or for both if nothing reveals that. A host that has missed a grace period must stay so.
func TestHoldersAreListed(t *testing.T) {
	const missed, told, unlisted = 0, 2, 3
	const linux, other = "7@host", "a handle"
	first, second, local := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("127.0.0.1")
	for name, x := range map[string]struct {
		host    int
		handle  string
		mounted netip.Addr
		want    []netip.Addr
	}{
		"Linux":                        {unlisted, linux, second, []netip.Addr{second}},
		"Linux at a wildcard listener": {unlisted, linux, local, []netip.Addr{local}},
		"Linux at a further address":   {told, linux, second, []netip.Addr{second}},
		"Linux after a missed period":  {missed, linux, first, nil},
		"another system":               {unlisted, other, second, []netip.Addr{first, second}},
		"another system, listed":       {told, other, first, nil},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			n := newHostNode(t, false)
			defer n.front.cancel()
			n.do(&registry.PutIdentity{Addr: netip.PrefixFrom(second, 24), Pool: "a"})
			o := nlmhost.Owner{Addr: lockHost(x.host).Client, Name: "host", SVID: 7}
			key := nlmhost.Key(stateKey(n.front.cluster.Key))
			dropped := slices.Values([]*volume.LockInfo{
				{Wire: []byte("an NFSv4 client and its owner")},
				{Owner: key.Digest(o, x.handle, x.mounted), Wire: o.Encode()},
			})
			n.failing = "PutLockHost"
			if err := n.monitor.listHolders(t.Context(), n.view(), dropped); (err != nil) != (x.want != nil) {
				t.Errorf("while hosts cannot be listed, got %v", err)
			}
			n.failing = ""
			if err := n.monitor.listHolders(t.Context(), n.view(), dropped); err != nil {
				t.Fatal(err)
			}
			mayHoldAtFirst := x.mounted == first || x.handle == other
			if h := lockHost(x.host); n.front.grace.isHolder(h) != mayHoldAtFirst {
				t.Errorf("%v counts as a holder: %t, want %t", h, !mayHoldAtFirst, mayHoldAtFirst)
			}
			var got []netip.Addr
			_, untold, _ := n.view().LockHosts("a")
			for _, h := range untold {
				if h.Client == o.Addr {
					got = append(got, h.Server)
				}
			}
			if !slices.Equal(got, x.want) {
				t.Errorf("the host has yet to be told by %v, want %v", got, x.want)
			}
		})
	}
}

// TestPoolServers checks that a pool serves at its floating addresses and at the numeric addresses of its nodes, even of a
// node that serves nothing now. A removed address and those of another pool must not count.
func TestPoolServers(t *testing.T) {
	const removed, own = otherIdentity + 1, otherIdentity + 2
	n := newGraceNode(t)
	n.do(&registry.PutIdentity{Addr: netip.MustParsePrefix("192.0.2.3/24"), Pool: "a"})
	n.do(&registry.RemoveIdentity{ID: removed})
	n.do(&registry.PutNode{
		ID: "c", PeerAddr: "c:1", NFSAddr: "name:2049,192.0.2.4:2049", Roles: registry.AllRoles, Pool: "a", Incarnation: registry.UUID{3},
	})
	n.do(&registry.AssignIdentity{Node: "c"})
	n.do(&registry.AssignIdentity{ID: own, Epoch: 1, Clean: true})
	m := hostMonitor{FrontEnd: &FrontEnd{}}
	m.grace.load(n.view(), "a")
	want := []registry.LockHost{
		{Identity: ourIdentity, Server: netip.MustParseAddr("192.0.2.1")},
		{Identity: own, Server: netip.MustParseAddr("192.0.2.4")},
	}
	if got := m.poolServers(n.view()); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
