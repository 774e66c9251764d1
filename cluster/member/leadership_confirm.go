package member

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// A confirmation is a voter's statement that it is still in a leader's term, and so had not
// helped to elect a later leader when it was asked.
type confirmation struct {
	term    uint64
	leader  cluster.NodeID
	process string // the leader's process id
	at      time.Time
}

// confirmations holds this node's latest confirmation, and its latest one in an earlier term.
type confirmations struct {
	mu           sync.Mutex
	last, before confirmation
}

// begin assumes that an earlier process of this node may have confirmed any leader until now.
func (c *confirmations) begin(now time.Time) { c.last = confirmation{at: now} }

// confirm confirms the leader in q if its term is the current one. It returns the last
// confirmation of an earlier term.
func (c *confirmations) confirm(now time.Time, q confirmRequest, present func() uint64) (before confirmation, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q.Term < c.last.term || present() != q.Term {
		return confirmation{}, false
	}
	if q.Term != c.last.term {
		c.before = c.last
	}
	c.last = confirmation{term: q.Term, leader: q.Leader, process: q.Process, at: now}
	return c.before, true
}

// A confirmRequest asks a voter whether it is still in the leader's term.
type confirmRequest struct {
	Term    uint64         `json:"term"`
	Leader  cluster.NodeID `json:"leader"`
	Process string         `json:"process,omitempty"`
}

// A confirmReply is a voter's answer. Before is the leader that it last confirmed in an earlier
// term, and Age is how long ago that was. Age is never negative.
type confirmReply struct {
	Yes     bool           `json:"yes"`
	Before  cluster.NodeID `json:"before,omitempty"`
	Process string         `json:"process,omitempty"` // the process id of Before
	Age     time.Duration  `json:"age,omitempty"`
}

// serveConfirm answers a confirmRequest.
func (ld *leadership) serveConfirm(zero *groupMember, q confirmRequest) confirmReply {
	now := time.Now()
	before, ok := ld.confirmed.confirm(now, q, func() uint64 { return zero.group.Term() })
	if !ok {
		return confirmReply{}
	}
	return confirmReply{Yes: true, Before: before.leader, Process: before.process, Age: max(now.Sub(before.at), 0)}
}

// A confirmRound is the result of confirming the leadership with a majority of the voters.
type confirmRound struct {
	term  uint64
	begun time.Time // this node was the leader at some point after this
	// before is the latest time at which a majority can have confirmed an earlier leader, and
	// leader is the node that this may have been.
	before time.Time
	leader cluster.NodeID
	// process is the earlier leader's process id if all replies name the same one, which proves
	// that no other leader came between. Otherwise it is "".
	process string
}

// A confirmer runs one round at a time. Callers that arrive during a round share the next.
type confirmer struct {
	turn chan struct{} // held while a round runs
	last confirmRound
}

func newConfirmer() *confirmer { return &confirmer{turn: make(chan struct{}, 1)} }

// confirm returns a round that began after the call, in which a majority of the voters confirmed
// that this node leads group 0.
func (ld *leadership) confirm(ctx context.Context, zero *groupMember) (confirmRound, error) {
	asked := time.Now()
	c := ld.confirmer
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return confirmRound{}, ctx.Err()
	}
	if c.last.begun.After(asked) && zero.group.IsLeader() && zero.group.Term() == c.last.term {
		return c.last, nil
	}
	if !wait.Sleep(ctx, time.Until(c.last.begun.Add(confirmSpacing))) {
		return confirmRound{}, ctx.Err()
	}
	round, err := ld.runConfirm(ctx, zero)
	if err == nil {
		c.last = round
	}
	return round, err
}

const (
	// confirmTimeout bounds a round.
	confirmTimeout = 500 * time.Millisecond
	// confirmSpacing is the least time between the starts of two rounds. The heartbeats that
	// arrive within it share a round, so the number of rounds does not grow with the cluster.
	confirmSpacing = 10 * time.Millisecond
)

func (ld *leadership) runConfirm(ctx context.Context, zero *groupMember) (confirmRound, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	members, err := zero.group.Members()
	if err != nil {
		return confirmRound{}, err
	}
	round := confirmRound{term: zero.group.Term(), begun: time.Now()}
	q := confirmRequest{Term: round.term, Leader: ld.cfg.Self, Process: ld.process}
	voters, yes := 0, 0
	answers := make(chan confirmReply, len(members))
	take := func(a confirmReply) {
		if !a.Yes {
			return
		}
		if yes++; yes == 1 {
			round.process = a.Process
		} else if round.process != a.Process {
			round.process = ""
		}
		// The reply took time to arrive, so this is an upper bound for the real time.
		if at := time.Now().Add(-a.Age); at.After(round.before) {
			round.before, round.leader = at, a.Before
		}
	}
	asked := 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == ld.cfg.Self {
			take(ld.serveConfirm(zero, q))
			continue
		}
		asked++
		ld.wg.Go(func() {
			var a confirmReply
			if addr, ok := ld.locator.resolve(m.ID); ok {
				if r, err := ld.ask(ctx, addr, request{Confirm: &q}); err == nil && r.Confirm != nil {
					a = *r.Confirm
				}
			}
			answers <- a
		})
	}
	for ; asked > 0 && yes <= voters/2; asked-- {
		take(<-answers)
	}
	if yes <= voters/2 || !zero.group.IsLeader() || zero.group.Term() != round.term {
		return confirmRound{}, cluster.EAGAIN.Errorf("node %s failed to confirm its leadership of group 0 with a quorum", ld.cfg.Self)
	}
	return round, nil
}
