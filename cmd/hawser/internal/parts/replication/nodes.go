package replication

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
)

// An exposure is the data of one form that the loss of a single node would destroy.
type exposure struct {
	form  form
	bytes uint64 // 0 if the sets keep no sizes
	nodes map[cluster.NodeID]bool
}

// exposures returns the redundant data that depends on a single node. It returns nothing if the cluster
// is meant to have only one node with disks. size returns the bytes of a set on each member.
func exposures(stores []member.StoreView, groups []volume.SetGroup, size func(cluster.ReplicaSetID) uint64) (list []exposure) {
	nodeOf, staying := map[cluster.StoreID]cluster.NodeID{}, map[cluster.NodeID]bool{}
	for _, s := range stores {
		if !s.Lost {
			nodeOf[s.ID] = s.Node
		}
		if !s.Removed && !s.Draining {
			staying[s.Node] = true
		}
	}
	for _, g := range groups {
		f := form{copies: g.Copies, code: g.Code, disk: g.Disk}
		if len(staying) < 2 || !g.Used || f.members() < 2 {
			continue
		}
		vital := vitalNodes(&g.ReplicaSet, nodeOf)
		if len(vital) == 0 {
			continue
		}
		i := slices.IndexFunc(list, func(e exposure) bool { return e.form == f })
		if i < 0 {
			i = len(list)
			list = append(list, exposure{form: f, nodes: map[cluster.NodeID]bool{}})
		}
		for _, node := range vital {
			list[i].nodes[node] = true
		}
		for _, id := range g.IDs {
			list[i].bytes += size(id) * uint64(g.Code.Takes())
		}
	}
	return list
}

// vitalNodes returns the nodes without which a readable set could not be read. nodeOf omits the lost stores.
func vitalNodes(s *volume.ReplicaSet, nodeOf map[cluster.StoreID]cluster.NodeID) (vital []cluster.NodeID) {
	members, spare := map[cluster.NodeID]int{}, -s.Code.Takes()
	for _, id := range s.Members {
		if node, ok := nodeOf[id]; ok {
			members[node]++
			spare++
		}
	}
	for node, n := range members {
		if spare >= 0 && n > spare {
			vital = append(vital, node)
		}
	}
	return vital
}

// String says which data would not survive the loss of which nodes.
func (e exposure) String() string {
	const maxNames = 5
	amount := "some data"
	if e.bytes > 0 {
		amount = humanize.IBytes(e.bytes) + " of data"
	}
	class := Describe(cluster.Replication{Copies: e.form.copies, Disk: e.form.disk})
	if !e.form.code.IsZero() {
		class = fmt.Sprintf("ec=%v", e.form.code)
	}
	var names []string
	for _, node := range slices.Sorted(maps.Keys(e.nodes)) {
		names = append(names, string(node))
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], "others")
	}
	return fmt.Sprintf("%s with %s would not survive the loss of node %s", amount, class, strings.Join(names, " or "))
}
