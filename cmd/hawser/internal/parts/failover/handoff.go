package failover

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/wait"
)

// In a handoff, the old front-end sends the read-only opens to the new one before the
// identity is reassigned, and keeps those files open until the new one confirms.
// See nfs4.Program.Opens.

// The kinds of handoff messages. Nodes compare these values: never change them.
const (
	msgOpens        = "open files" // a part of what nfs4.Program.Opens returned
	msgReleaseOpens = "files that need not be kept open"
	msgProbe        = "an identity that is to be handed over"
	msgSucceeded    = "delegations are known" // for vfs.System.Succeeded
)

const (
	// maxParts limits the open state to about a million opens. The rest is treated as
	// after a crash.
	maxParts = 64
	// sendTimeout bounds how long clients wait while the open state is sent.
	sendTimeout = 2 * time.Second
	// takeoverWait is how long a handoff waits for a takeover in progress.
	takeoverWait = 2 * time.Second
	// unclaimedTTL is how long received open state is kept if no assignment follows.
	unclaimedTTL = time.Minute
)

// openState lists the read-only opens of an identity that is being handed off.
type openState struct {
	epoch     uint32         // the epoch in which the receiver will serve
	from      cluster.NodeID // the node that keeps the files open
	fromEpoch uint32         // the epoch in which that node served
	parts     [][]byte
	next      int // the part that comes next
	at        time.Time
}

func (b *openState) complete() bool { return b.next == len(b.parts) }

// message handles a message from another front-end.
func (f *FrontEnd) message(ctx context.Context, m member.Message) error {
	switch m.Kind {
	case msgWaiterUpdates:
		return f.waiters.Receive(m.Body)
	case msgSucceeded:
		f.fs.Succeeded(m.Identity, m.Epoch)
		return nil
	case msgEvictClient:
		return f.evictClient(ctx, &m)
	case msgCloseOpen:
		return f.closeOpen(ctx, &m)
	case msgWitnessClose:
		return f.storeCloses(m.Body)
	case msgFinishClose:
		return f.finishClose(ctx, &m)
	case msgResetClient:
		return f.answerResetRequest(&m)
	case msgProbeClient:
		return f.answerProbeRequest(ctx, &m)
	}
	f.mu.Lock()
	x := f.floatingIPs[m.Identity]
	s := f.leaving[leavingKey{m.Identity, m.Of}]
	f.mu.Unlock()
	switch m.Kind {
	case msgReleaseOpens:
		if s != nil {
			s.confirmOnce.Do(func() { close(s.confirmed) })
		}
		return nil
	case msgProbe, msgOpens:
		if x == nil {
			return cluster.EAGAIN.Errorf("identity %d is not known to this node yet", m.Identity)
		}
		if m.Kind == msgOpens {
			return x.receiveOpens(&m)
		}
		return nil
	}
	return cluster.EINVAL.Errorf("unknown message kind %q", m.Kind)
}

// receiveOpens stores one part of the open state. Parts must arrive in order.
func (x *floatingIP) receiveOpens(m *member.Message) error {
	if m.Parts < 1 || m.Parts > maxParts {
		return cluster.EINVAL.Errorf("invalid part count %d in open-state handoff", m.Parts)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if m.Part == 0 {
		x.received = &openState{epoch: m.Epoch, from: m.From, fromEpoch: m.Of, parts: make([][]byte, m.Parts), at: time.Now()}
	}
	b := x.received
	if b == nil || b.epoch != m.Epoch || b.from != m.From || b.fromEpoch != m.Of || len(b.parts) != m.Parts || b.next != m.Part || x.latest.Epoch >= m.Epoch {
		return cluster.EAGAIN.Errorf("part %d of the open-state handoff is stale or out of order", m.Part)
	}
	b.parts[b.next] = append([]byte(nil), m.Body...)
	b.next++
	return nil
}

// dropStaleOpens discards the open state of a handoff that failed or went to another node.
// x.mu must be held.
func (x *floatingIP) dropStaleOpens() {
	b := x.received
	if b == nil {
		return
	}
	switch now := &x.latest; {
	case now.Epoch > b.epoch, now.Epoch == b.epoch && now.Node != x.f.cfg.Self,
		now.Epoch < b.epoch && time.Since(b.at) > unclaimedTTL:
		x.received = nil
	}
}

// inherited returns the open state received for an epoch, or nil if it is incomplete.
func (x *floatingIP) inherited(epoch uint32) *openState {
	x.mu.Lock()
	defer x.mu.Unlock()
	if b := x.received; b != nil && b.epoch == epoch && b.complete() {
		return b
	}
	return nil
}

// confirmHandoff notifies the previous node once it can release the files that it keeps
// open. Without the notice, that node releases them after volume.HoldTime.
func (f *FrontEnd) confirmHandoff(s *servedIdentity, from cluster.NodeID, fromEpoch uint32) {
	ctx, cancel := context.WithTimeout(f.ctx, time.Duration(volume.HoldTime))
	defer cancel()
	for backoff := (wait.Backoff{First: 50 * time.Millisecond, Max: 5 * time.Second}); ; {
		err := s.program.Settle(ctx)
		if err == nil {
			err = f.cfg.Member.Tell(ctx, from, member.Message{Kind: msgReleaseOpens, Identity: s.id.ID, Epoch: s.id.Epoch, From: from, Of: fromEpoch})
		}
		if err == nil || !backoff.Sleep(ctx) {
			return
		}
		f.cfg.Logger.Debug("failed to confirm open-state handoff; will retry", "from", from, "err", err)
	}
}

// announceSuccession tells all front-ends once s can recall its clients' delegations. Until then, but for at
// most a lease, the nodes that have served the identity before delay every unseal.
func (f *FrontEnd) announceSuccession(s *servedIdentity) {
	ctx, cancel := context.WithTimeout(f.ctx, f.nfs4.Lease)
	defer cancel()
	for !s.program.KnowsDelegations() {
		if s.program.Lost() || !wait.Sleep(ctx, 200*time.Millisecond) {
			return
		}
	}
	f.fs.Succeeded(s.id.ID, s.id.Epoch)
	f.cfg.Member.TellOthers(ctx, member.Message{Kind: msgSucceeded, Identity: s.id.ID, Epoch: s.id.Epoch})
}

// probe checks that the next node is reachable before clients are paused.
func (f *FrontEnd) probe(ctx context.Context, to cluster.NodeID, id cluster.IdentityID) error {
	if to == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	return f.cfg.Member.Tell(ctx, to, member.Message{Kind: msgProbe, Identity: id})
}

// sendOpens sends the open state to the next node and reports whether all of it arrived.
// An error must abort the handoff. An empty state is sent too, to replace that of an
// earlier attempt.
func (f *FrontEnd) sendOpens(ctx context.Context, to cluster.NodeID, id registry.Identity, b *openState) (complete bool, err error) {
	if to == "" {
		return true, nil // the identity is being removed
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	parts := b.parts[:min(len(b.parts), maxParts)]
	for i, part := range parts {
		err := f.cfg.Member.Tell(ctx, to, member.Message{
			Kind: msgOpens, Identity: id.ID, Epoch: id.Epoch + 1, From: b.from, Of: b.fromEpoch, Part: i, Parts: len(parts), Body: part,
		})
		if err != nil {
			return false, err
		}
	}
	if len(parts) < len(b.parts) {
		f.cfg.Logger.Warn("too many read-only opens to hand off; unlinked open files are kept for ten minutes", "addr", id.Addr)
	}
	return len(parts) == len(b.parts), nil
}

type leavingKey struct {
	id    cluster.IdentityID
	epoch uint32
}

// retainOpens keeps the files of a handed-off identity open until the next node confirms
// or volume.HoldTime passes.
func (f *FrontEnd) retainOpens(s *servedIdentity) {
	defer f.removeLeaving(s)
	confirmed := s.confirmed
	if !s.complete {
		confirmed = nil
	}
	t := time.NewTimer(time.Duration(volume.HoldTime))
	defer t.Stop()
	select {
	case <-confirmed:
	case <-t.C:
	case <-f.ctx.Done():
		// Releasing the files now could be too early. This front-end's writers will be fenced,
		// which keeps them for a while.
		return
	}
	s.program.LetGo()
	f.retained.Add(-1)
}

// addLeaving notes that s is being handed off; removeLeaving undoes it.
func (f *FrontEnd) addLeaving(s *servedIdentity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaving == nil {
		f.leaving = map[leavingKey]*servedIdentity{}
	}
	f.leaving[leavingKey{s.id.ID, s.id.Epoch}] = s
}

func (f *FrontEnd) removeLeaving(s *servedIdentity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.leaving, leavingKey{s.id.ID, s.id.Epoch})
}
