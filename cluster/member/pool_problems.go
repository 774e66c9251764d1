package member

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// pools reports the volumes that are unavailable in any pool, and a node.pool that has no effect.
func (d *diagnosis) pools() {
	self, known := d.r.Node(d.s.Self)
	if configured := d.n.cfg.Pool; known && self.Pool != configured {
		reason := neededByPool(d.r, self)
		if reason == "" {
			reason = "its floating addresses have yet to move to other nodes"
		}
		d.Add(problem.WrongPool, string(self.ID), "node %s stays in pool %s, because %s: add nodes to that pool, empty it with `hawser volume move` and `hawser address remove`, or undo the change of node.pool to %s",
			self.ID, registry.PoolTitle(self.Pool), reason, registry.PoolTitle(configured))
	}
	pools := d.r.Pools()
	for _, p := range pools {
		p.Volumes = slices.DeleteFunc(p.Volumes, func(v registry.Volume) bool { return v.Orphaned() })
		// Without a leader of group 0, the states of other nodes are not known.
		if len(pools) > 1 && len(p.Volumes) > 0 && d.t.Up != nil && d.s.Groups[0].Leader != "" && !d.n.metadata.Holds(p.Name) {
			d.otherPool(p)
		}
	}
}

// otherPool reports the volumes of a pool that are unavailable according to its heartbeats.
func (d *diagnosis) otherPool(p registry.Pool) {
	name := registry.PoolTitle(p.Name)
	var possibleVoters []cluster.NodeID
	for _, n := range p.Nodes {
		if n.Roles.Has(registry.RoleMeta) {
			possibleVoters = append(possibleVoters, n.ID)
		}
	}
	up := slices.DeleteFunc(p.Nodes, func(n registry.Node) bool { return !d.t.Up[n.ID] || !n.Roles.Has(registry.RoleMeta) })
	if len(up) == 0 {
		var titles []string
		for _, v := range p.Volumes {
			titles = append(titles, v.Title())
		}
		d.Add(problem.PoolDown, name, "pool %s is down, and its volumes are unavailable: %s", name, strings.Join(titles, ", "))
		return
	}
	for _, v := range p.Volumes {
		if !slices.ContainsFunc(up, func(n registry.Node) bool { return !slices.Contains(d.t.Leaderless[n.ID], v.ID) }) {
			d.Add(problem.NoLeader, fmt.Sprint(v.ID), "group %d, volume %s of pool %s, has no leader: a quorum of its voters must be up and connected", v.ID, v.Title(), name)
			d.advisePoolRecovery(v.ID, lostQuorumAmong(possibleVoters, d.s.Nodes))
		}
	}
}

// PoolAdvice describes a weakness in the layout of the pools. Unlike a health problem, it lasts
// until nodes or disks are added, and the cluster works meanwhile.
type PoolAdvice struct {
	Pool string `json:"pool,omitempty"`
	Text string `json:"text"`
}

// PoolAdvice returns the advice for a cluster with several pools.
func (n *Node) PoolAdvice() []PoolAdvice {
	zero, err := n.groups.group0()
	if err != nil {
		return nil
	}
	members, err := zero.group.Members()
	if err != nil {
		return nil
	}
	r := registry.View{Reader: zero.machine.Reader()}
	return advisePools(r.Pools(), votersOf(members), r.Stores())
}

func advisePools(pools []registry.Pool, voters []cluster.NodeID, stores []registry.Store) (advice []PoolAdvice) {
	if len(pools) < 2 {
		return nil
	}
	votes, capacity, total := map[string]int{}, map[string]uint64{}, uint64(0)
	for _, p := range pools {
		for _, node := range p.Nodes {
			if slices.Contains(voters, node.ID) {
				votes[p.Name]++
			}
			for _, s := range stores {
				if s.Node == node.ID && s.State != registry.StoreRemoved {
					capacity[p.Name] += s.Capacity
					total += s.Capacity
				}
			}
		}
	}
	for _, p := range pools {
		add := func(format string, args ...any) {
			advice = append(advice, PoolAdvice{p.Name, "pool " + registry.PoolTitle(p.Name) + " " + fmt.Sprintf(format, args...)})
		}
		if 2*votes[p.Name] >= len(voters) {
			add("has %d of the %d voters of group 0, so its loss would stop every pool: the votes can be spread once three pools have nodes with the meta role", votes[p.Name], len(voters))
		}
		if metas := p.Count(registry.RoleMeta); len(p.Volumes) > 0 && metas < minHolders {
			add("has %d of the %d nodes with the meta role that its volumes need to survive the loss of one", metas, minHolders)
		}
		if len(p.Volumes) > 0 && p.Count(registry.RoleNFS) == 0 {
			add("has no node with the nfs role, so clients cannot use its volumes")
		}
		// Beyond this share, repair gives up keeping one of three copies outside the pool.
		if 10*capacity[p.Name] > 7*total {
			add("has %d%% of the disk capacity, so its loss would make data of the other pools unreadable: copies are spread over the pools once none has over 70%%", 100*capacity[p.Name]/total)
		}
	}
	return advice
}
