package group

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
)

// proposeBackoff spaces the attempts while the leader does not change.
var proposeBackoff = wait.Backoff{First: 2 * time.Millisecond, Max: 100 * time.Millisecond}

// raftError translates Raft's errors. It returns EAGAIN where a retry, here or on another node,
// may succeed.
func raftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost),
		errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return cluster.EAGAIN
	}
	return err
}

// pause backs off exponentially before another attempt, and returns early if the leader changes.
func (g *Group) pause(ctx context.Context, l *leadership, attempt int) error {
	t := time.NewTimer(proposeBackoff.Delay(attempt))
	defer t.Stop()
	select {
	case <-t.C:
	case <-l.changed:
	case <-ctx.Done():
		return ctx.Err()
	case <-g.ctx.Done():
		return ErrClosed
	}
	return nil
}

// Propose commits a command and returns its index and result once the leader has applied it. Any
// member may call it. While the outcome is unknown, because the leader or a connection was lost,
// it proposes the same bytes again, so the state machine must recognize duplicates. If ctx ends
// first, the command may still be committed. The command takes a turn of the ioqueue.User of ctx.
func (g *Group) Propose(ctx context.Context, cmd []byte) (index uint64, result []byte, err error) {
	return g.propose(ctx, cmd, anyTerm)
}

// ErrDeposed is the error of ProposeAsLeader on a member that does not lead, or has stopped
// leading. It is no cluster.Errno, because the command may have been committed.
var ErrDeposed = errors.New("this node no longer leads the group")

// ProposeAsLeader is Propose for a command that rests on what only the leader knows. It never
// passes the command to another leader, and gives up with ErrDeposed when the current term ends.
func (g *Group) ProposeAsLeader(ctx context.Context, cmd []byte) (index uint64, result []byte, err error) {
	return g.propose(ctx, cmd, g.raft.CurrentTerm())
}

// anyTerm lets the leader of any term commit a command.
const anyTerm = math.MaxUint64

// propose commits a command. Unless term is anyTerm, it tries only while this member leads in that term.
func (g *Group) propose(ctx context.Context, cmd []byte, term uint64) (index uint64, result []byte, err error) {
	if len(cmd) > cluster.MaxCommand {
		return 0, nil, cluster.EINVAL.Errorf("invalid command size of %d bytes", len(cmd))
	}
	if g.cfg.Admit != nil {
		if err := g.cfg.Admit(cmd); err != nil {
			return 0, nil, err
		}
	}
	begun := time.Now()
	for attempt := 0; ; attempt++ {
		l, leads := g.lead.Load(), g.IsLeader()
		switch {
		case term != anyTerm && (!leads || g.raft.CurrentTerm() != term):
			return 0, nil, ErrDeposed
		case leads:
			index, result, err = g.proposeHere(ctx, cmd)
		case l.leader != "" && l.leader != g.cfg.Self:
			index, result, err = g.proposeThere(ctx, cmd)
			if errors.Is(err, peer.ErrClosed) {
				err = ErrClosed
			}
		default:
			err = cluster.EAGAIN
		}
		if err == nil || errors.Is(err, ErrClosed) {
			if err == nil {
				g.commits.Observe(time.Since(begun))
			}
			return index, result, err
		}
		if ctx.Err() != nil {
			return 0, nil, ctx.Err()
		}
		if attempt > 0 {
			g.cfg.Logger.Debug("retrying proposal", "attempt", attempt, "leader", l.leader, "err", err)
		}
		if err := g.pause(ctx, l, attempt); err != nil {
			return 0, nil, err
		}
	}
}

// proposeHere proposes a command as the leader.
func (g *Group) proposeHere(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	done, err := g.commit(ctx, cmd)
	if err != nil {
		return 0, nil, err
	}
	return done[0].index, done[0].result, nil
}

// proposalWeight returns the bytes that a command counts against Config.MaxProposalBytes.
func proposalWeight(cmd []byte) int64 { return int64(len(cmd)) + 512 }

// commit proposes commands as the leader, in a turn of the user of ctx, and fails if any of them does.
// They are copied: Raft keeps them for followers, and a caller that gives up may reuse its memory.
func (g *Group) commit(ctx context.Context, cmds ...[]byte) ([]proposal, error) {
	term := g.raft.CurrentTerm()
	if !g.IsLeader() {
		return nil, cluster.EAGAIN
	}
	leave, err := g.turns.take(ctx, ioqueue.UserOf(ctx), cmds)
	if err != nil {
		return nil, err
	}
	defer leave()
	if !g.leads(term) { // ProposeAsLeader must not outlast its term in the queue
		return nil, cluster.EAGAIN
	}
	var weight int64
	for _, cmd := range cmds {
		weight += proposalWeight(cmd)
	}
	if !g.proposalBytes.TryAcquire(weight) {
		if err := g.proposalBytes.Acquire(ctx, weight); err != nil {
			return nil, err
		}
	}
	if !g.track(len(cmds)) {
		g.proposalBytes.Release(weight)
		return nil, ErrClosed
	}
	proposals := make([]proposal, len(cmds))
	for i, cmd := range cmds {
		proposals[i].data, proposals[i].sum = seal(cmd)
	}
	// If the log fails, others may still commit the commands, but this member applies
	// them only once they are on its own disk, which may be never.
	done := g.appends.do(ctx, g.log.tail.failing(), proposals...)
	if done == nil {
		return nil, cmp.Or(ctx.Err(), cluster.EAGAIN.Errorf("the leader cannot write its log"))
	}
	for i := range done {
		if err := done[i].err; err != nil {
			return nil, err
		}
	}
	return done, nil
}

// track adds n futures to g.proposals, unless the group is closed.
func (g *Group) track(n int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.proposals.Add(n)
	}
	return !g.closed
}

// appendBatch queues proposals for Raft, whose main loop gathers them into one append,
// and waits until they are applied.
func (g *Group) appendBatch(_ context.Context, proposals []proposal) {
	g.commitWatch.begin()
	futures := make([]raft.ApplyFuture, len(proposals))
	for i := range proposals {
		futures[i] = g.raft.ApplyLog(raft.Log{Data: proposals[i].data, Extensions: proposals[i].sum}, 0)
	}
	var weight int64
	for i, f := range slices.Backward(futures) { // waiting for the last one first needs only one wake-up
		p := &proposals[i]
		weight += proposalWeight(p.data)
		if p.err = raftError(g.outcome(f)); p.err != nil {
			continue
		}
		p.index = f.Index()
		switch r := f.Response().(type) {
		case []byte:
			p.result = r
		case error: // the member was stopped before it could apply
			p.err = ErrClosed
		}
	}
	g.commitWatch.end(proposals[0].err == nil)
	g.proposals.Add(-len(proposals))
	g.proposalBytes.Release(weight)
}

// barrier commits a barrier and returns its index. It gives up when the group stops,
// because Raft never answers what is still queued at its shutdown.
func (g *Group) barrier() (uint64, error) {
	if !g.track(1) {
		return 0, ErrClosed
	}
	var f raft.Future
	g.commitWatch.begin()
	err := await(g.ctx, &g.proposals, func() error {
		defer g.proposals.Done()
		f = g.raft.Barrier(0)
		return g.outcome(f)
	})
	g.commitWatch.end(err == nil)
	if err != nil {
		return 0, err
	}
	return f.(raft.IndexFuture).Index(), nil
}

// await runs a Raft call that takes no context, and stops waiting for it when ctx ends.
func await(ctx context.Context, wg *sync.WaitGroup, step func() error) error {
	done := make(chan error, 1)
	wg.Go(func() {
		done <- step()
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
