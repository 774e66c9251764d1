package group

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

const (
	bootstrapTerm = 1 // the term between Bootstrap and the first election
	campaignPoll  = 5 * time.Millisecond
)

// Campaign starts the first election of a new group without waiting for a heartbeat
// timeout. Call it on one voter, after Bootstrap. It returns when the group has a leader,
// or when Raft's own timers take over. It has no effect after the first election.
func (g *Group) Campaign(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.HeartbeatTimeout)
	defer cancel()
	defer context.AfterFunc(g.ctx, cancel)()
	for g.raft.CurrentTerm() == bootstrapTerm && g.votes.mayVote() == nil {
		// A request for a vote would keep a voter from bootstrapping.
		if elected := g.Watch(); g.bootstrapped(ctx) && g.raft.CurrentTerm() == bootstrapTerm {
			g.trans.startElection()
			select {
			case <-elected:
			case <-ctx.Done():
			}
			return
		}
		if !wait.Sleep(ctx, campaignPoll) {
			return
		}
	}
}

// bootstrapped reports whether all other voters are waiting for the first election.
func (g *Group) bootstrapped(ctx context.Context) bool {
	members, err := g.Members()
	for _, m := range members {
		if m.Voter && m.ID != g.cfg.Self {
			if addr, ok := g.cfg.Resolve(m.ID); !ok || !g.inTerm(ctx, m.ID, addr, bootstrapTerm) {
				return false
			}
		}
	}
	return err == nil && len(members) > 0
}
