package group

import (
	"context"
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/readlease"
)

// A leaseGrant is the leader's reply to a request for a read lease.
type leaseGrant struct {
	last  uint64 // the leader's last log index
	floor uint64 // the applied index of a replica that has everything up to last
}

// grantLease grants a read lease to a member that is in term, possibly the leader itself.
func (g *Group) grantLease(ctx context.Context, holder cluster.NodeID, term uint64) (leaseGrant, error) {
	s := g.serving.Load()
	if g.gate == nil || s == nil || s.term != term {
		return leaseGrant{}, cluster.EAGAIN
	}
	if _, err := g.local.join(ctx); err != nil {
		return leaseGrant{}, cluster.EAGAIN.Errorf("failed to confirm leadership: %v", err)
	}
	lastIndex := func() (uint64, bool) { return g.raft.LastIndex(), g.leads(term) }
	last, ok := lastIndex()
	if holder != g.cfg.Self { // the leader receives each entry first
		g.trans.want(raft.ServerID(holder))
		last, ok = g.gate.grant(holder, term, lastIndex)
	}
	if !ok || g.serving.Load() != s {
		return leaseGrant{}, cluster.EAGAIN
	}
	return leaseGrant{last: last, floor: s.readIndex(last)}, nil
}

// serveLease handles requestLease from another member.
func (g *Group) serveLease(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if len(req.Head) != 8 {
		return peer.Reply{}, cluster.EINVAL.Errorf("malformed read lease request: header of %d bytes", len(req.Head))
	}
	grant, err := g.grantLease(ctx, req.From, binary.BigEndian.Uint64(req.Head))
	if err != nil {
		return peer.Reply{}, err
	}
	return peer.Reply{Head: binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, grant.last), grant.floor)}, nil
}

// requestLease asks the leader of term for a read lease.
func (g *Group) requestLease(ctx context.Context, term uint64) (leaseGrant, error) {
	if g.IsLeader() {
		return g.grantLease(ctx, g.cfg.Self, term)
	}
	var grant leaseGrant
	err := g.callLeader(ctx, peer.ServiceReadLease, binary.BigEndian.AppendUint64(nil, term), &grant.last, &grant.floor)
	return grant, err
}

// inheritLeases makes a new leader honor the leases that its predecessors may have
// granted. It runs when the first entry of term is appended, before any commit in term.
func (g *Group) inheritLeases(term uint64) {
	applied := g.Applied()
	state := g.trans.state.Load()
	if state == nil { // Open has yet to publish g.raft
		g.gate.inherit(readlease.Unknown, term, applied)
		return
	}
	if (*state)() != raft.Leader {
		return
	}
	// A removed member may keep its lease until its removal is exposed. The
	// configuration at index 1 removes nobody.
	if g.reads.holder.Configuration() > max(applied, 1) {
		g.gate.inherit(readlease.Unknown, term, applied)
	}
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if s.ID != raft.ServerID(g.cfg.Self) {
			g.gate.inherit(string(s.ID), term, applied)
		}
	}
}
