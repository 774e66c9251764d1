package health

import (
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestAssess(t *testing.T) {
	for _, x := range []struct {
		name   string
		want   Severity
		change func(*api.Status)
	}{
		{"healthy", OK, func(*api.Status) {}},
		{"no NFS role", OK, func(s *api.Status) { s.Serving, s.Cluster.Nodes[0].Roles = nil, "meta,data" }},
		{"problem text is ignored", Warning, func(s *api.Status) { s.Cluster.Problems = []string{"group 0 has no leader"} }},
		{"degraded", Warning, func(s *api.Status) {
			c := &s.Cluster
			c.Nodes[1].Sick, c.Stores[1].Full, c.Volumes[0].Sets.Degraded, c.Problems = "disk", true, 1, []string{"x"}
		}},
		{"not a member", Critical, func(s *api.Status) { s.Cluster = member.Status{Self: "n1"} }},
		{"removed", Critical, func(s *api.Status) { s.Cluster.Nodes[0].State = "removed" }},
		{"sick", Critical, func(s *api.Status) { s.Cluster.Nodes[0].Sick = "disk" }},
		{"not serving", Critical, func(s *api.Status) { s.Serving = nil }},
		{"no leader", Critical, func(s *api.Status) { s.Cluster.Groups[0].Leader = "" }},
		{"unreadable", Critical, func(s *api.Status) { s.Cluster.Volumes[0].Sets.Lost = 1 }},
		{"writes blocked", Critical, func(s *api.Status) { s.WritesBlocked = []string{"main"} }},
		{"full", Critical, func(s *api.Status) { s.Cluster.Stores[0].Full, s.Cluster.Stores[1].Full = true, true }},
		{"address unrouted", Critical, func(s *api.Status) { s.Cluster.Identities[0].Hook = member.HookUnrouted }},
		{"address unserved", Critical, func(s *api.Status) { s.Cluster.Identities[0].State = "unserved" }},
	} {
		st := api.Status{Serving: []string{"10.0.0.1:2049"}, Cluster: member.Status{
			Self: "n1", Member: true,
			Nodes:      []member.NodeStatus{{ID: "n1", Roles: "meta,data,nfs", State: "up"}, {ID: "n2"}},
			Stores:     []member.StoreStatus{{ID: 1}, {ID: 2}},
			Groups:     []member.GroupStatus{{Leader: "n1"}},
			Volumes:    []member.VolumeStatus{{Name: "main"}},
			Identities: []member.IdentityStatus{{Address: "10.0.0.50/24", State: "serving"}, {Home: "n2", State: "unserved"}},
		}}
		x.change(&st)
		if got := Assess(st); got.Status != x.want {
			t.Errorf("%s: got %+v, want %s", x.name, got, x.want)
		}
	}
}
