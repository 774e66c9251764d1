package member

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
)

// A node that was removed while it was down never receives that record. It learns of it from the
// refusals of its announcements, which it makes because it has no leader.

// currentRecord returns a node's record as a quorum confirms it. ok is false if that fails.
func (l *locator) currentRecord(ctx context.Context, id cluster.NodeID) (_ registry.Node, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, oldAddressTimeout)
	defer cancel()
	r, err := l.groups.RegistryAt(ctx)
	if err != nil {
		return registry.Node{}, false
	}
	return r.Node(id)
}

// refuseStranger explains why an announcement does not match the local record of its node. The
// error is ESTALE if the sender has certainly been removed.
func (l *locator) refuseStranger(ctx context.Context, record registry.Node, incarnation registry.UUID, from *location) error {
	removed := record.Incarnation == incarnation
	if !removed { // the local record may be of the sender's predecessor
		current, ok := l.currentRecord(ctx, from.Node)
		removed = ok && (current.Incarnation != incarnation || current.State == registry.NodeRemoved)
	}
	if removed {
		return cluster.ESTALE.Errorf("node %q at %s was removed from the cluster, or replaced", from.Node, from.Addr)
	}
	return l.errUnknown(from)
}

func (l *locator) errUnknown(from *location) error {
	return cluster.EPERM.Errorf("node %s does not know node %q at %s as a member", l.cfg.Self, from.Node, from.Addr)
}

// learnFromRefusal acts on the error with which the member at addr has refused this node's announcement.
func (l *locator) learnFromRefusal(addr string, err error) {
	switch {
	case errors.Is(err, cluster.EEXIST):
		l.withdrawClone()
	case errors.Is(err, cluster.ESTALE), errors.Is(err, peer.ErrRevoked):
		if !l.isRemoved.Swap(true) {
			l.log.Error("this node was removed from the cluster, or replaced; stop it", event.Node.Attr(), "reported_by", addr)
		}
	}
}

// Excluded reports whether this node is a clone of a member, or was removed. Status then says so.
func (n *Node) Excluded() bool {
	_, excluded := n.locator.exclusion()
	return excluded
}

// exclusion returns the problem of a node that is a clone or was removed. It is that node's only
// one: its records are obsolete, and a missing leader there says nothing about the cluster.
func (l *locator) exclusion() (_ problem.Problem, excluded bool) {
	removed := l.isRemoved.Load()
	if r, err := l.groups.Registry(); err == nil {
		node, ok := r.Node(l.cfg.Self)
		incarnation, _ := parseUUID(l.local.get().Incarnation)
		removed = removed || ok && node.State == registry.NodeRemoved && node.Incarnation == incarnation
	}
	self := string(l.cfg.Self)
	switch clone := l.checkNotClone(); {
	case clone != nil:
		p := problem.NotMember.New(self, "%v", clone)
		p.Remedy, p.Runbook = "Stop this server. The cluster continues with the original.", "docs/recovery.md#a-data-directory-was-cloned"
		return p, true
	case removed:
		p := problem.NotMember.New(self, "node %s is not an active member of a cluster: it was removed or replaced", self)
		p.Remedy = fmt.Sprintf("Stop this server; the cluster continues without it. To add the machine again, give node %s a new node.data and join.", self)
		p.Runbook = "docs/recovery.md#a-removed-node-is-running"
		return p, true
	}
	return problem.Problem{}, false
}
