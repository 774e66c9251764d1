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
			if h := lockHost(x.host); x.mounted == first && !n.front.grace.isHolder(h) {
				t.Errorf("%v is not known as a holder", h)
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
