package group

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// Raft refuses all commands, and further transfers, until its attempt to transfer leadership has
// returned. That attempt has no deadline of its own: it blocks in the TimeoutNow call, and on
// the goroutine that replicates to the successor if that lacks entries. Both waits are therefore
// bounded here, or a broken link to the successor would stop the group.

// TransferLeadershipTo hands leadership to the voter id. It returns EAGAIN if this node does
// not lead, or if id does not catch up within an election timeout.
func (g *Group) TransferLeadershipTo(ctx context.Context, id cluster.NodeID) error {
	if err := g.awaitReplicated(ctx, id); err != nil {
		return err
	}
	return await(ctx, &g.wg, func() error {
		return raftError(g.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error())
	})
}

// awaitReplicated waits until a follower has acknowledged the log as it is now.
func (g *Group) awaitReplicated(ctx context.Context, id cluster.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.ElectionTimeout)
	defer cancel()
	term, last := g.raft.CurrentTerm(), g.raft.LastIndex()
	for poll := proposeBackoff; g.leads(term); {
		if s := g.trans.acknowledged(raft.ServerID(id)); s.term == term && s.index >= last {
			return nil
		}
		if !poll.Sleep(ctx) {
			return cluster.EAGAIN.Errorf("node %s has not acknowledged the Raft log up to index %d", id, last)
		}
	}
	return cluster.EAGAIN
}

// acknowledged returns the state of a follower after the last append that it accepted.
func (t *transport) acknowledged(id raft.ServerID) followerState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.accepted[id]
}

// TimeoutNow asks a member to campaign at once, and waits at most a heartbeat timeout for its reply.
func (t *transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	var reply raft.TimeoutNowResponse // the call may outlive resp
	done := make(chan error, 1)
	go func() { done <- t.NetworkTransport.TimeoutNow(id, addr, req, &reply) }() // Close ends it
	select {
	case err := <-done:
		*resp = reply
		return err
	case <-time.After(t.heartbeat):
		return context.DeadlineExceeded
	}
}
