package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// failover keeps every identity served. It assigns and hands off floating addresses,
// fences their previous servers, and releases the clients of lost nodes.
type failover struct {
	*env
	sharer   *connSharer
	groups   *groupSet
	locator  *locator
	front    *frontEnd
	leader   *leadership
	monitor  *monitor
	health   *health
	gate     *fenceGate
	metadata *Metadata

	releasing releasing
}

// run keeps every floating address served while this node leads group 0. It is separate
// from the reconcile loop, which may block on a group without a leader.
func (fo *failover) run() {
	for {
		var led <-chan struct{}
		interval := maxHeartbeatEvery
		if zero, err := fo.groups.group0(); err == nil {
			led = zero.group.Watch()
			if zero.group.IsLeader() {
				interval = max(fo.cfg.TakeoverAfter/20, 10*time.Millisecond)
				task := runner.Task{Name: "failover", Due: leadsThisTerm(zero.group)}
				fo.record(task, fo.reconcile(zero))
			}
		}
		select {
		case <-wait.Tick(interval):
		case <-led:
		case <-fo.ctx.Done():
			return
		}
	}
}

// reconcile starts the failovers and handoffs that are due, on the leader of group 0.
func (fo *failover) reconcile(zero *groupMember) (failures error) {
	r := registry.View{Reader: zero.machine.Reader()}
	recorded, founded := r.Lead()
	if !founded {
		return nil
	}
	term := zero.group.Term()
	fo.leader.checkNonce(term, recorded)
	armed := fo.leader.begun(term)
	fo.leader.proof.Begin(time.Now(), term)
	defer func() { fo.leader.proof.End(armed, failures) }()
	if !armed {
		ctx, cancel := context.WithTimeout(fo.ctx, proposeTimeout)
		defer cancel()
		err := fo.leader.beginLead(ctx, zero)
		fo.health.beatSoon()
		return err
	}
	if fo.leader.pending(r) {
		// Confirm the leadership before a forced failover. If no heartbeats arrive, this node
		// may be the one that is cut off.
		if _, err := fo.leader.confirm(fo.ctx, zero); err != nil {
			return runner.Expected(err)
		}
	}
	moves, nonce := fo.leader.decide(r)
	for _, m := range moves {
		if m.force {
			failures = errors.Join(failures, fo.force(m.identity, m.to, nonce))
		} else {
			fo.startHandoff(m.identity, m.to)
		}
	}
	fo.retire(r)
	return failures
}

// force assigns an identity that is unserved, or whose node is lost, to another node. The caller
// must already be withholding the old node's acknowledgements, since it obtained nonce.
func (fo *failover) force(i registry.Identity, to cluster.NodeID, nonce uint64) error {
	if nonce != fo.leader.nonce() {
		return nil // the decision is void
	}
	action := fmt.Sprintf("assigning address %s to node %s", i.Addr, to)
	switch {
	case !i.Floating(): // it has no address, and the caller logs the reason
		action = fmt.Sprintf("ending the service of the static addresses of node %s", i.Home)
	case i.Node == "":
		fo.log.Info("assigning address", event.Failover.Attr(), "address", i.Addr, "identity", uint16(i.ID), "to", to)
	default:
		fo.log.Warn("failing over address", event.Failover.Attr(), "address", i.Addr, "identity", uint16(i.ID), "from", i.Node, "to", to)
	}
	ctx, cancel := context.WithTimeout(fo.ctx, proposeTimeout)
	defer cancel()
	_, err := fo.groups.propose0AsLeader(ctx, &registry.AssignIdentity{ID: i.ID, Node: to, Epoch: i.Epoch, Lead: nonce})
	fo.leader.decided(i.Node, nonce, err)
	if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	return nil
}

// releasing tracks the identities that have a background task, such as a handoff or the release
// of their clients' state.
type releasing struct {
	mu   sync.Mutex
	busy map[cluster.IdentityID]time.Time // when the next task may start; zero while one is running
}

// pauseAfter is the delay before a failed background task is retried.
const pauseAfter = 2 * time.Second

// begin reports whether a task for the identity may start now, and if so marks it as running.
func (b *releasing) begin(id cluster.IdentityID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	until, busy := b.busy[id]
	if busy && (until.IsZero() || time.Now().Before(until)) {
		return false
	}
	if b.busy == nil {
		b.busy = map[cluster.IdentityID]time.Time{}
	}
	b.busy[id] = time.Time{}
	return true
}

// retrying reports whether a task for the identity is running, or has failed so recently that
// the next attempt may still follow.
func (b *releasing) retrying(id cluster.IdentityID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	until, busy := b.busy[id]
	return busy && (until.IsZero() || time.Since(until) < proposeTimeout)
}

// background runs do in a goroutine, unless a task for the identity is running or failed
// recently.
func (fo *failover) background(i registry.Identity, name string, do func(context.Context) error) {
	b := &fo.releasing
	zero, err := fo.groups.group0()
	if err != nil {
		return
	}
	task := runner.Task{
		Name: name, ID: uint32(i.ID),
		Subject: func() string {
			if i.Floating() {
				return i.Addr.String()
			}
			return string(i.Home)
		},
		Due: func() bool { return zero.group.IsLeader() && b.retrying(i.ID) },
	}
	if !b.retrying(i.ID) {
		fo.record(task, nil) // earlier failures belong to a task that was abandoned
	}
	if !b.begin(i.ID) {
		return
	}
	fo.wg.Go(func() {
		err := do(fo.ctx)
		r := registry.View{Reader: zero.machine.Reader()}
		pool := r.IdentityPool(i)
		if i.Node != "" {
			err = fo.health.explainByLink(i.Node, err)
		}
		fo.record(task, fo.health.explainByPool(r, pool, fo.metadata.Holds(pool), err))
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.busy, i.ID)
		if err != nil {
			b.busy[i.ID] = time.Now().Add(pauseAfter)
		}
	})
}

// handoverTimeout bounds how long a node may take to stop serving an identity.
const handoverTimeout = 15 * time.Second

// startHandoff asks an identity's server, in the background, to hand it off.
func (fo *failover) startHandoff(i registry.Identity, to cluster.NodeID) {
	fo.background(i, "handoff", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
		defer cancel()
		fo.log.Info("handing off address", event.Failover.Attr(), "address", i.Addr, "from", i.Node, "to", to)
		return fo.handOff(ctx, i, to)
	})
}
