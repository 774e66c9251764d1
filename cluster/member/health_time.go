package member

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// compareClocks runs the comparisons of the node's clock until the node stops, and logs each new problem.
func (n *Node) compareClocks() {
	starting := wait.Backoff{First: 50 * time.Millisecond, Max: timekeeper.Interval}
	var previous problem.List
	for attempt := 0; n.ctx.Err() == nil; {
		zero, opened := n.groups.watch()
		n.clock.Compare(n.ctx, n.clockPeers())
		previous = n.logClockProblems(previous)
		pause := timekeeper.Interval
		if zero != nil && !n.clock.Settled() {
			attempt++
			pause = starting.Delay(attempt)
		}
		if zero != nil {
			opened = nil
		}
		select {
		case <-time.After(pause):
		case <-opened:
		case <-n.ctx.Done():
		}
	}
}

// logClockProblems logs the problems that are not in previous, and returns the current ones.
func (n *Node) logClockProblems(previous problem.List) problem.List {
	type key struct {
		kind    problem.Kind
		subject string
	}
	logged := map[key]bool{}
	for _, p := range previous {
		logged[key{p.Kind, p.Subject}] = true
	}
	current := n.clock.Problems(n.cfg.Self)
	for _, p := range current {
		if !logged[key{p.Kind, p.Subject}] {
			n.log.Warn("the time is in doubt", event.Node.Attr(), "reason", p.Text)
		}
	}
	return current
}

// clockPeers returns the nodes to compare clocks with. It reads only memory.
func (n *Node) clockPeers() timekeeper.Peers {
	p := timekeeper.Peers{Self: n.cfg.Self, Ask: n.askTime}
	zero, err := n.groups.group0()
	if err != nil {
		return p
	}
	members, err := zero.group.Members()
	if err != nil {
		return p
	}
	p.Voters = votersOf(members)
	for _, m := range members {
		p.Nodes = append(p.Nodes, m.ID)
	}
	return p
}

func (n *Node) askTime(ctx context.Context, id cluster.NodeID) (timekeeper.Reading, error) {
	a, err := n.ask(ctx, n.locator.saved()[id], request{Time: true})
	return a.Time, err
}

// saveTime keeps the record of the confirmed time current.
func (n *Node) saveTime(context.Context) error {
	if !n.local.Member() {
		return nil
	}
	return runner.Expected(n.clock.Save(n.cfg.Dir)) // health reports a disk that fails
}

// ConfirmTime accepts the time of a majority of the clocks at once, although they have jumped or
// all nodes were stopped. Whatever is due by that time is then deleted.
func (n *Node) ConfirmTime(ctx context.Context) error {
	if !n.local.Member() {
		return ErrNotMember
	}
	return n.clock.Accept(ctx, n.clockPeers())
}

// ConfirmedTime is Volume.ConfirmedTime for work that belongs to no volume.
func (n *Node) ConfirmedTime() cluster.Time { return n.clock.Confirmed() }

// Now returns the cluster's time, for stamps and deadlines.
func (v *Volume) Now() cluster.Time { return v.clock.Now() }

// ConfirmedTime returns a time that has certainly come, whatever single clocks say and however they
// have jumped. It is never after Now. Data may be deleted only if it is due by this time.
func (v *Volume) ConfirmedTime() cluster.Time { return v.clock.Confirmed() }
