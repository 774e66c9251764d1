package member

import (
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// reconcileLoop opens volumes and does the work of the groups' leaders. Each step compares
// the actual with the desired state, so another leader can resume at any point. A failed step
// delays no other, and the next pass retries it.
func (n *Node) reconcileLoop() {
	tick := time.NewTicker(reconcileEvery)
	defer tick.Stop()
	for {
		n.lifecycle.openVolumes()
		n.leadCluster()
		for _, v := range n.groups.Volumes() {
			if n.groups.reconcileDue(v) {
				task := runner.Task{Name: "reconciliation", ID: uint32(v.Info.ID), Subject: v.Name, Due: leadsThisTerm(v.Group)}
				n.record(task, n.health.explainByGroup0(n.leadVolume(v)))
			}
		}
		n.balancer.balance()
		n.record(runner.Task{Name: "replica removal"}, n.lifecycle.dropReplicas())
		select {
		case <-tick.C:
		case <-n.groups.wake:
			// Coalesce a burst of wake-ups into one pass.
			if !wait.Sleep(n.ctx, 10*time.Millisecond) {
				return
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// leadCluster runs one reconcile pass if this node leads group 0.
func (n *Node) leadCluster() {
	zero, err := n.groups.group0()
	if err != nil {
		return
	}
	if !zero.group.IsLeader() {
		return
	}
	term := zero.group.Term()
	if !n.leader.begun(term) {
		return
	}
	r := registry.View{Reader: zero.machine.Reader()}
	task := runner.Task{Name: "cluster reconciliation", Due: leadsThisTerm(zero.group)}
	n.record(task, errors.Join(
		n.membership.updateNodeStates(r),
		n.membership.updateRecords(r),
		n.lifecycle.purgeDue(r),
		n.membership.reconcile(zero.group, r),
	))
}

// leadVolume runs one reconcile pass for a volume that this node leads.
func (n *Node) leadVolume(v *Volume) error {
	r, err := n.Registry()
	if err != nil {
		return err
	}
	err = n.recovery.skipLostWriters(v)
	if !v.View().Formatted() {
		return errors.Join(err, n.lifecycle.format(v))
	}
	err = errors.Join(
		err,
		n.failover.completeFence(v, r),
		n.membership.reconcile(v.Group, r),
		n.failover.fence(v, r),
		n.failover.evictOtherPools(v, r),
		n.mover.releaseMigrants(v),
		n.lifecycle.releaseDeleted(v),
	)
	n.mover.start(v)
	return err
}

// leadsThisTerm returns a runner.Task.Due that holds while this node leads g in the current term.
func leadsThisTerm(g *group.Group) func() bool {
	term := g.Term()
	return func() bool { return g.IsLeader() && g.Term() == term }
}

// notifyLoop notifies the front-end of changes to identities and volume records.
func (n *Node) notifyLoop() {
	changed := wait.NewSignal()
	subscribed := false
	for {
		zero, opened := n.groups.watch()
		if zero != nil && !subscribed {
			subscribed = true
			defer zero.machine.Listen(func(uint64, []fsm.Event) {
				changed.Notify()
			})()
		}
		n.gate.refresh()
		n.front.notifyIdentities()
		n.lifecycle.notifyVolumes()
		select {
		case <-changed:
		case <-opened:
		case <-n.ctx.Done():
			return
		}
	}
}
