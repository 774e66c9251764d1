package group

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
)

// A Member is a node in a group's configuration.
type Member struct {
	ID    cluster.NodeID
	Voter bool
}

// Members returns the members of the latest configuration.
func (g *Group) Members() ([]Member, error) {
	f := g.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, err
	}
	return membersOf(f.Configuration()), nil
}

func membersOf(c raft.Configuration) (members []Member) {
	members = slices.Grow(members, len(c.Servers))
	for _, s := range c.Servers {
		members = append(members, Member{ID: cluster.NodeID(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return members
}

// DecodeMembers returns the members in a configuration that a state machine has
// stored (cluster.StateMachine.Configuration).
func DecodeMembers(index uint64, configuration []byte) ([]Member, error) {
	if len(configuration) == 0 {
		return nil, nil
	}
	c, err := decodeConfiguration(index, configuration)
	return membersOf(c), err
}

func decodeConfiguration(index uint64, configuration []byte) (c raft.Configuration, err error) {
	defer func() {
		if r := recover(); r != nil { // DecodeConfiguration panics
			err = fmt.Errorf("the Raft configuration of index %d cannot be decoded: %v", index, r)
		}
	}()
	return raft.DecodeConfiguration(configuration), nil
}

// changeTimeout returns how long a membership change may wait for the previous one.
func changeTimeout(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return 10 * time.Second
}

// AddMember adds id as a voter or a non-voter, or changes the role of an existing member. A node
// that does not lead returns EAGAIN.
func (g *Group) AddMember(ctx context.Context, id cluster.NodeID, voter bool) error {
	members, err := g.Members()
	if err != nil {
		return err
	}
	was := (*Member)(nil)
	for i, m := range members {
		if m.ID == id {
			was = &members[i]
		}
	}
	return g.change(ctx, func(timeout time.Duration) raft.IndexFuture {
		name, addr := raft.ServerID(id), raft.ServerAddress(id)
		switch {
		case voter:
			return g.raft.AddVoter(name, addr, 0, timeout)
		case was != nil && was.Voter:
			return g.raft.DemoteVoter(name, 0, timeout)
		}
		return g.raft.AddNonvoter(name, addr, 0, timeout)
	})
}

// RemoveMember removes id from the group. A node that does not lead returns EAGAIN.
func (g *Group) RemoveMember(ctx context.Context, id cluster.NodeID) error {
	return g.change(ctx, func(timeout time.Duration) raft.IndexFuture {
		return g.raft.RemoveServer(raft.ServerID(id), 0, timeout)
	})
}

// change commits a change of the configuration.
func (g *Group) change(ctx context.Context, request func(time.Duration) raft.IndexFuture) error {
	if !g.IsLeader() {
		return cluster.EAGAIN
	}
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return ErrClosed
	}
	g.proposals.Add(1)
	g.mu.Unlock()
	timeout, failing, done := changeTimeout(ctx), g.log.tail.failing(), make(chan error, 1)
	go func() {
		defer g.proposals.Done()
		done <- raftError(g.outcome(request(timeout)))
	}()
	select {
	case err := <-done:
		return err
	case <-failing: // the other members may still commit the change
		return cluster.EAGAIN.Errorf("the leader cannot write its log")
	case <-ctx.Done():
		return ctx.Err()
	}
}
