package member

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// recoveries reports the volumes whose recovery is unfinished.
func (d *diagnosis) recoveries() {
	all := recoveriesByVolume(d.r)
	for _, info := range d.r.Kept() {
		if p, ok := RecoveryProblem(d.r, info, all[info.ID]); ok {
			d.List = append(d.List, p)
		}
	}
}

// WasRecovered reports whether a recovery has ever replaced a volume's group. It returns true if that is unknown.
func (n *Node) WasRecovered(id cluster.VolumeID) bool {
	r, err := n.Registry()
	return err != nil || r.Recovery(id).Generation != 0
}

// gracePeriods reports the pools whose clients cannot take locks.
func (d *diagnosis) gracePeriods() {
	for _, pool := range d.r.Pools() {
		if !d.r.ExpectsReclaims(pool.Name) {
			continue
		}
		name := registry.PoolTitle(pool.Name)
		p := problem.GracePeriod.New(name, "new locks in pool %s wait while its clients reclaim theirs after a recovery", name)
		if _, untold, _ := d.r.LockHosts(pool.Name); len(untold) > 0 {
			p.Text += fmt.Sprintf("; NFSv3 clients not reached yet: %d, such as %s", len(untold), untold[0].Client)
		}
		d.List = append(d.List, p)
	}
}

// RecoveryProblem describes the recovery of a volume, unless there is none or it is finished.
func RecoveryProblem(r registry.View, info registry.Volume, rec registry.Recovery) (_ problem.Problem, ok bool) {
	if info.Orphaned() {
		return orphanProblem(r, info, rec), true
	}
	if !rec.Held {
		return problem.Problem{}, false
	}
	name, pool := info.Title(), registry.PoolTitle(info.Pool)
	held := fmt.Sprintf("volume %s of pool %s frees no space", name, pool)
	see := fmt.Sprintf("see `hawser pool recover %s --dry-run`", pool)
	if newer := rec.Newer(); len(newer) > 0 {
		return problem.ReplicaNewer.New(name, "%s, because node %s keeps a newer replica than the one that it was recovered from: %s", held, newer[0].Node, see), true
	}
	if unheard, _ := rec.Unheard(rec.Source); len(unheard) > 0 {
		return problem.RecoveryUnconfirmed.New(name, "%s, because it was recovered from node %s, and the nodes %v may have a newer replica: %s", held, rec.Source.Node, unheard, see), true
	}
	return problem.RecoveryUnconfirmed.New(name, "%s, because replicas from before its last recovery may have changes that it lacks: %s", held, see), true
}

func orphanProblem(r registry.View, info registry.Volume, rec registry.Recovery) problem.Problem {
	name, pool := info.Title(), registry.PoolTitle(info.Pool)
	p := problem.VolumeOrphaned.New(name, "volume %s of pool %s has had no replica since the recovery began", name, pool)
	source, chosen := chooseSource(r, info, rec)
	switch awaited := awaitedNodes(r, rec); {
	case len(awaited) > 0:
		p.Text += fmt.Sprintf(": it waits for the replicas of the nodes %v", awaited)
		p.Remedy = "Wait. If this lasts, run `hawser status` on those nodes for the cause."
	case chosen:
		p.Text += fmt.Sprintf(": it waits for node %s, which has the newest", source.Node)
		p.Remedy = fmt.Sprintf("Keep node %s running. If it is lost, choose another replica with `hawser pool recover %s --from NODE`.", source.Node, pool)
	case source.Node != "":
		p.Text += fmt.Sprintf(": node %s of another pool keeps one, which may be stale", source.Node)
		p.Remedy += fmt.Sprintf(" If pool %s has none left, run `hawser pool recover %s --from %s`.", pool, pool, source.Node)
	}
	return p
}

// advisePoolRecovery adds to the remedy of the last problem, which is that a volume has no leader, if its
// quorum is lost with some nodes and group 0 has a leader. The other volumes need not stop then.
func (d *diagnosis) advisePoolRecovery(id cluster.VolumeID, lost []cluster.NodeID) {
	info, ok := d.r.Volume(id)
	if !ok || len(lost) == 0 || d.s.Groups[0].Leader == "" {
		return
	}
	p := &d.List[len(d.List)-1]
	p.Remedy += fmt.Sprintf(" Only if the nodes %v are lost permanently, run `hawser pool recover %s`.", lost, registry.PoolTitle(info.Pool))
	p.Runbook = "docs/recovery.md#a-pool-has-lost-its-quorum"
}

// mayVote reports whether a node runs and is not sick, or is expected back from a maintenance.
func mayVote(n NodeStatus) bool {
	return n.State == registry.NodeUp.String() && n.Sick == "" || n.InMaintenance()
}

// lostQuorum returns the voters that may never vote again, if the others are no majority.
func lostQuorum(g GroupStatus, nodes []NodeStatus) (lost []cluster.NodeID) {
	voters := 0
	for _, m := range g.Members {
		if !m.Voter {
			continue
		}
		voters++
		expected := slices.ContainsFunc(nodes, func(n NodeStatus) bool { return n.ID == m.Node && mayVote(n) })
		if !expected || m.CatchingUp != "" {
			lost = append(lost, m.Node)
		}
	}
	if 2*len(lost) < voters {
		return nil
	}
	return lost
}

// lostQuorumAmong is lostQuorum for a group of another pool, of which only the possible voters are known.
// A group has at least three voters if there are that many.
func lostQuorumAmong(possible []cluster.NodeID, nodes []NodeStatus) (lost []cluster.NodeID) {
	for _, n := range nodes {
		if slices.Contains(possible, n.ID) && !mayVote(n) {
			lost = append(lost, n.ID)
		}
	}
	if 2*len(lost) < min(len(possible), 3) {
		return nil
	}
	return lost
}
