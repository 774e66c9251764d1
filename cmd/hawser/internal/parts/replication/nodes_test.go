package replication

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
)

// TestExposures checks which data health says would not survive a node. Node n1 has the disks 1 to 3, n2 has
// 4 to 6, and n3 has 7 to 9. Each group has two sets of 1 MiB.
func TestExposures(t *testing.T) {
	group := func(copies uint8, code cluster.Code, members ...cluster.StoreID) volume.SetGroup {
		return volume.SetGroup{Members: members, Copies: copies, Code: code, IDs: []cluster.ReplicaSetID{1, 2}, Used: true}
	}
	none, code := cluster.Code{}, cluster.Code{K: 2, M: 1}
	loseFourth := func(s *member.StoreView) { s.Lost = s.ID == 4 }
	for name, c := range map[string]struct {
		groups []volume.SetGroup
		change func(*member.StoreView)
		want   string
	}{
		"apart":                   {groups: []volume.SetGroup{group(2, none, 1, 4), group(1, code, 1, 4, 7)}},
		"two of three copies":     {groups: []volume.SetGroup{group(3, none, 1, 2, 4)}},
		"a class with one copy":   {groups: []volume.SetGroup{group(1, none, 1)}},
		"an empty set":            {groups: []volume.SetGroup{{Members: []cluster.StoreID{1, 2}, Copies: 2}}},
		"unreadable already":      {groups: []volume.SetGroup{group(2, none, 4)}, change: loseFourth},
		"the other nodes leave":   {groups: []volume.SetGroup{group(2, none, 1, 2)}, change: func(s *member.StoreView) { s.Draining = s.Node != "n1" }},
		"a member is merely down": {groups: []volume.SetGroup{group(2, none, 1, 4)}, change: func(s *member.StoreView) { s.Up = s.ID != 4 }},
		"both copies": {
			groups: []volume.SetGroup{group(2, none, 1, 2), group(2, none, 1, 4), group(2, none, 7, 9)},
			want:   "4.0 MiB of data with copies=2 would not survive the loss of node n1 or n3",
		},
		"the copy on the other node is lost": {
			groups: []volume.SetGroup{group(3, none, 1, 2, 4)}, change: loseFourth,
			want: "2.0 MiB of data with copies=3 would not survive the loss of node n1",
		},
		"too many shards": {
			groups: []volume.SetGroup{group(1, code, 1, 4, 5)},
			want:   "4.0 MiB of data with ec=2+1 would not survive the loss of node n2",
		},
	} {
		stores := filled(3, 3, cluster.HDD, 50)
		for i := range stores {
			stores[i].ID = cluster.StoreID(i + 1)
			if c.change != nil {
				c.change(&stores[i])
			}
		}
		got := fmt.Sprint(exposures(stores, c.groups, func(cluster.ReplicaSetID) uint64 { return 1 << 20 }))
		if got != "["+c.want+"]" {
			t.Errorf("%s: got %s, want [%s]", name, got, c.want)
		}
	}
}
