package member

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
)

// updateNodeStates commits which nodes are up and which are down.
func (ms *membership) updateNodeStates(r registry.View) (failures error) {
	agreed := map[cluster.NodeID]bool{}
	for _, node := range r.Nodes() {
		if node.State != registry.NodeRemoved {
			agreed[node.ID] = node.State == registry.NodeUp
		}
	}
	for _, v := range ms.leader.verdicts(agreed) {
		state := registry.NodeDown
		if v.up {
			state = registry.NodeUp
			ms.log.Info("node is up", event.Node.Attr(), "peer", v.node)
		} else {
			ms.log.Warn("node is down", event.Node.Attr(), "peer", v.node)
		}
		err := ms.step("updating a node's state", func(ctx context.Context) error {
			_, err := ms.groups.propose0AsLeader(ctx, &registry.SetNodeState{ID: v.node, State: state})
			return err
		})
		failures = errors.Join(failures, err)
	}
	return failures
}

// updateRecords commits changes reported in heartbeats, such as a new address or disk.
func (ms *membership) updateRecords(r registry.View) (failures error) {
	stores, uuidsOf := map[string]registry.Store{}, map[cluster.NodeID][]string{}
	for _, s := range r.Stores() {
		uuid := hex.EncodeToString(s.UUID[:])
		stores[uuid], uuidsOf[s.Node] = s, append(uuidsOf[s.Node], uuid)
	}
	beats, there := ms.leader.reports(stores)
	for _, b := range beats {
		node, ok := r.Node(b.Node)
		record, err := nodeRecord(b)
		if !ok || err != nil || node.Incarnation != record.Incarnation {
			continue
		}
		if node.PeerAddr != b.PeerAddr || node.NFSAddr != b.NFSAddr || node.Rack != b.Rack || node.Roles != b.Roles {
			err := ms.step("updating a node's record", func(ctx context.Context) error {
				_, err := ms.groups.propose0AsLeader(ctx, record)
				return err
			})
			failures = errors.Join(failures, err)
		}
		if changesPool(r, node, b.Pool) && !r.HoldsAddress(node.ID) {
			ms.log.Info("node changes its pool", event.Node.Attr(), "peer", b.Node, "from", registry.PoolTitle(node.Pool), "to", registry.PoolTitle(b.Pool))
			err := ms.step("changing a node's pool", func(ctx context.Context) error {
				_, err := ms.groups.propose0AsLeader(ctx, &registry.SetNodePool{ID: b.Node, Pool: b.Pool})
				return err
			})
			failures = errors.Join(failures, err)
			return failures // the next change must be judged without this node
		}
		reported := map[string]bool{}
		for _, s := range b.Stores {
			if s.down() {
				continue // it counts as down, so that repair starts after repair.after
			}
			reported[s.UUID] = true
			known, ok := stores[s.UUID]
			switch {
			case !ok:
				err := ms.step("registering a disk", func(ctx context.Context) error { return ms.updateStore(ctx, b.Node, s) })
				failures = errors.Join(failures, err)
			case known.State == registry.StoreRemoved:
			case known.Node != b.Node && there[s.UUID]:
				// This is a copy of the store's directory, which this node does not serve.
			case known.Node != b.Node && (!s.Failed || node.State == registry.NodeUp):
				ms.log.Info("disk moved to another node", event.Disk.Attr(), "store", uint32(known.ID), "from", known.Node, "to", b.Node)
				err := ms.step("recording a disk's new node", func(ctx context.Context) error { return ms.updateStore(ctx, b.Node, s) })
				failures = errors.Join(failures, err)
			case !s.Failed && known.State == registry.StoreDown:
				ms.log.Info("disk is up", event.Disk.Attr(), "store", uint32(known.ID), "peer", b.Node)
				failures = errors.Join(failures, ms.setStore(known.ID, registry.StoreUp))
			case !s.Failed && known.State == registry.StoreFailed && !s.Unverified && there[s.UUID]:
				// The store has been reopened, and its census has restored what it could. To repair and garbage
				// collection, it is like a store that was down for too long.
				ms.log.Info("disk is up after a failure", event.Disk.Attr(), "store", uint32(known.ID), "peer", b.Node)
				failures = errors.Join(failures, ms.setStore(known.ID, registry.StoreUp))
			case s.Failed && known.State != registry.StoreFailed:
				ms.log.Error("disk failed", event.Disk.Attr(), "store", uint32(known.ID), "peer", b.Node)
				failures = errors.Join(failures, ms.setStore(known.ID, registry.StoreFailed))
			case !s.Failed && known.State == registry.StoreUp && s.Disk != cluster.AnyDisk && s.Disk != known.Disk:
				ms.log.Info("disk's class changed", "store", uint32(known.ID), "from", known.Disk.String(), "to", s.Disk.String())
				err := ms.step("updating a disk's class", func(ctx context.Context) error { return ms.updateStore(ctx, b.Node, s) })
				failures = errors.Join(failures, err)
			}
		}
		for _, uuid := range uuidsOf[b.Node] {
			if s := stores[uuid]; s.State == registry.StoreUp && !reported[uuid] {
				ms.log.Warn("disk is missing from its node, or unresponsive", event.Disk.Attr(), "store", uint32(s.ID), "peer", b.Node)
				failures = errors.Join(failures, ms.setStore(s.ID, registry.StoreDown))
			}
		}
	}
	return failures
}

// updateStore commits the record of a store that a heartbeat reports.
func (ms *membership) updateStore(ctx context.Context, node cluster.NodeID, s StoreReport) error {
	record, err := storeRecord(node, s)
	if err != nil {
		return err
	}
	_, err = ms.groups.propose0AsLeader(ctx, record)
	return err
}

// setStore commits the state of a store.
func (ms *membership) setStore(id cluster.StoreID, state registry.StoreState) error {
	return ms.step("updating a disk's state", func(ctx context.Context) error {
		_, err := ms.groups.propose0AsLeader(ctx, &registry.SetStoreState{ID: id, State: state})
		return err
	})
}

// reconcile takes the next step towards the desired membership of a group that this node leads.
func (ms *membership) reconcile(g *group.Group, r registry.View) error {
	members, err := g.Members()
	if err != nil {
		return err
	}
	t, nodes := ms.health.healthyView(), r.Nodes()
	t.unreachable = ms.probeRemoved(nodes, members)
	info, isVolume := r.Volume(g.ID())
	var holders map[cluster.NodeID]bool
	if g.ID() != cluster.ClusterGroup {
		if holders, err = ms.metadata.volumeHolders(nodes, info); err != nil || !isVolume {
			return nil
		}
		nodes = votingIn(nodes, info.Pool)
	}
	s := ms.describe(g, r, nodes, members, t)
	s.Arrived = info.Move.Phase == registry.MoveFinishing
	step := planMembers(s, nodes, members, holders, t)
	if step.what == "" {
		return nil
	}
	// A node leaves group 0 last: without it, it could not hand off a volume that it leads.
	if step.what == removeMember && g.ID() == cluster.ClusterGroup && ms.votesInVolume(r, step.node) {
		return nil
	}
	step = handOverFirst(step, ms.cfg.Self, members)
	if g.ID() == cluster.ClusterGroup && (step.what == promoteMember || step.what == demoteMember) {
		if err := ms.confirmVoters(); err != nil {
			return runner.Expected(err)
		}
	}
	err = ms.apply(g, step)
	if err == nil && step.what == addMember {
		ms.groups.wakeReconciler() // many nodes may be joining
	}
	return err
}

// confirmVoters has the present voters of group 0 confirm this leader. The next leader learns from its
// majority when this node last renewed its serving lease (see beginLead), and two majorities are
// sure to share a voter only if at most one vote has changed between them.
func (ms *membership) confirmVoters() error {
	zero, err := ms.groups.group0()
	if err != nil {
		return err
	}
	_, err = ms.leader.confirm(ms.ctx, zero)
	return err
}

// apply takes a step in a group that this node leads.
func (ms *membership) apply(g *group.Group, step memberStep) error {
	ms.log.Info("changing group membership", "group", uint32(g.ID()), "action", step.what, "peer", step.node)
	return ms.step("changing group membership", func(ctx context.Context) error {
		switch step.what {
		case transferLead:
			return ms.health.explainByLink(step.node, g.TransferLeadershipTo(ctx, step.node))
		case removeMember:
			return g.RemoveMember(ctx, step.node)
		}
		return g.AddMember(ctx, step.node, step.what == promoteMember)
	})
}

// probeRemoved returns the removed voters that do not respond. It probes only if there are
// several: dropping one may then leave a quorum that depends on another.
func (ms *membership) probeRemoved(nodes []registry.Node, members []group.Member) map[cluster.NodeID]bool {
	var removed []registry.Node
	for _, n := range nodes {
		if n.State == registry.NodeRemoved && slices.Contains(members, group.Member{ID: n.ID, Voter: true}) {
			removed = append(removed, n)
		}
	}
	if len(removed) < 2 {
		return nil
	}
	unreachable := map[cluster.NodeID]bool{}
	for _, n := range removed {
		replaced := slices.ContainsFunc(nodes, func(o registry.Node) bool { return o.State != registry.NodeRemoved && o.PeerAddr == n.PeerAddr })
		ctx, cancel := context.WithTimeout(ms.ctx, suspectAfter)
		unreachable[n.ID] = n.ID != ms.cfg.Self && (replaced || ms.cfg.Peer.Ping(ctx, n.PeerAddr) != nil)
		cancel()
	}
	return unreachable
}

// votesInVolume reports whether a node is a voter of a volume that has a leader.
func (ms *membership) votesInVolume(r registry.View, id cluster.NodeID) bool {
	if pool := r.NodePool(id); !ms.metadata.Holds(pool) {
		ctx, cancel := context.WithTimeout(ms.ctx, inspectTimeout)
		defer cancel()
		var votes atomic.Bool
		// A volume that does not answer has no leader.
		_ = ms.metadata.inspectPool(ctx, r, pool, func(_ registry.Volume, s volumeState) error {
			if slices.Contains(s.Members, group.Member{ID: id, Voter: true}) {
				votes.Store(true)
			}
			return nil
		})
		return votes.Load()
	}
	return slices.ContainsFunc(ms.groups.Volumes(), func(v *Volume) bool {
		_, led := v.Group.Leader()
		members, err := v.Group.Members()
		return led && err == nil && slices.Contains(members, group.Member{ID: id, Voter: true})
	})
}
