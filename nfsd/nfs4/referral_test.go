package nfs4

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// plainServerFlags is what EXCHANGE_ID returns on a server without pNFS.
const plainServerFlags = roles | proto.ExchgIDFlagSuppMovedRefer | proto.ExchgIDFlagSuppMovedMigr

func TestReferralsSpreadClients(t *testing.T) {
	servers := []vfs.Server{{Host: "2001:db8::1"}, {Host: "10.9.0.50", Network: netip.MustParsePrefix("10.9.0.0/16")}}
	for i := range 4 {
		servers = append(servers, vfs.Server{Host: fmt.Sprint("10.1.0.", 50+i), Network: netip.MustParsePrefix("10.1.0.0/16")})
	}
	const clients = 1000
	chosen, mounted := map[string]int{}, netip.MustParseAddr("10.1.0.1")
	for i := range clients {
		client := netip.AddrFrom4([4]byte{10, 2, byte(i >> 8), byte(i)})
		ranked := rankServers(servers, client, mounted)
		if !slices.Equal(ranked[4:], []vfs.Server{servers[1], servers[0]}) {
			t.Fatalf("%v gets other networks before the mounted one: %v", client, ranked)
		}
		if rest := rankServers(ranked[1:], client, mounted); !slices.Equal(rest, ranked[1:]) {
			t.Fatalf("the loss of an address changes the order of the others for %v", client)
		}
		chosen[ranked[0].Host]++
	}
	for _, s := range servers[2:] {
		if n := chosen[s.Host]; n < clients/5 || n > clients*3/10 {
			t.Errorf("the clients are spread unevenly: %v", chosen)
		}
	}
}
