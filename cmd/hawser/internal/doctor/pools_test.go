package doctor

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestPools(t *testing.T) {
	resolve := func(_ context.Context, name string) ([]netip.Addr, error) {
		if name == "gone" {
			return nil, errors.New("no such host")
		}
		return []netip.Addr{netip.MustParseAddr("::ffff:192.0.2.1")}, nil
	}
	volumes := []string{"v"}
	s := api.Status{Pools: []api.Pool{
		{Name: "good", Volumes: volumes, DNSName: "name", Addresses: []string{"192.0.2.1/24"}},
		{Name: "wrong", Volumes: volumes, DNSName: "name", Addresses: []string{"192.0.2.2/24"}},
		{Name: "unknown", Volumes: volumes, DNSName: "gone"},
		{Name: "nameless", Volumes: volumes},
		{Name: "empty"},
	}}
	expect(t, reviewPools(t.Context(), s, false, resolve), "warning not a floating address of pool wrong", "warning no such host")
	expect(t, reviewPools(t.Context(), s, true, resolve), "warning pool wrong", "warning no such host", "warning pool nameless has no DNS name")

	s.Cluster.Nodes = []member.NodeStatus{{ID: "n1", NFSAddr: "[::1]:2049,192.0.2.9:20490"}, {ID: "n2", NFSAddr: "192.0.2.8:12049"}, {ID: "data"}}
	expect(t, reviewPools(t.Context(), api.Status{Pools: s.Pools[:1], Cluster: s.Cluster}, false, resolve), "warning node n2 does not serve port 2049")

	s.Pools, s.Cluster.Identities = s.Pools[:2], []member.IdentityStatus{{Address: "192.0.2.1/24", Pool: "good"}}
	expect(t, reviewSpreads(s), "note no floating address in pool wrong")
}

// TestRackRisks merges the statuses of two pools. Doctor must warn of each risk once.
func TestRackRisks(t *testing.T) {
	s := api.Status{RackRisks: []string{"shared"}}
	s.Merge(api.Status{RackRisks: []string{"shared", "far"}})
	var got string
	for _, f := range reviewStatus(s) {
		if f.Check == "racks" && f.Severity == Warning {
			got += f.Message + ";"
		}
	}
	if got != "shared;far;" {
		t.Errorf("got the warnings %q", got)
	}
}
