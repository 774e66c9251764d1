package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
)

// A front-end that hands an identity over tells the next one which files the clients have
// open to read, before the identity is assigned, and keeps them open until the next one
// says that it may let them go: see nfs4.Program.Opens.

// The kinds of messages between front-ends.
const (
	tellOpens = "open files" // a part of what nfs4.Program.Opens returned
	tellLetGo = "files that need not be kept open"
	tellReach = "an identity that is to be handed over"
)

const (
	// maxParts is how many parts are told: about a million opens. Of what is beyond the next
	// front-end knows as much as after a crash.
	maxParts = 64
	// tellTimeout bounds how long clients wait for the next front-end to be told.
	tellTimeout = 2 * time.Second
	// takingTimeout is how long a hand-over waits for a take-over that is under way.
	takingTimeout = 2 * time.Second
	// unclaimed is how long it is remembered what was told of an identity that is not assigned
	// to this node then.
	unclaimed = time.Minute
)

// A bequest is what this front-end was told of an identity that it is to serve next.
type bequest struct {
	epoch uint32         // in which it is to
	from  cluster.NodeID // who has the files open,
	of    uint32         // as it served the identity in this epoch
	parts [][]byte
	next  int // the part that comes next
	at    time.Time
}

func (b *bequest) whole() bool { return b.next == len(b.parts) }

// message takes what other front-ends tell.
func (f *frontEnd) message(_ context.Context, m member.Message) error {
	switch m.Kind {
	case msgWaiterCallback, msgWakeWaiters, msgWaiterUpdates:
		return f.waiterMessage(&m)
	}
	f.mu.Lock()
	x := f.floaters[m.Identity]
	s := f.leaving[leavingKey{m.Identity, m.Of}]
	f.mu.Unlock()
	switch m.Kind {
	case tellLetGo:
		if s != nil {
			s.letGoOnce.Do(func() { close(s.letGo) })
		}
		return nil
	case tellReach, tellOpens:
		if x == nil {
			return fmt.Errorf("identity %d is not known here yet: %w", m.Identity, cluster.EAGAIN)
		}
		if m.Kind == tellOpens {
			return x.bequeathed(&m)
		}
		return nil
	}
	return fmt.Errorf("a message about %s, which is not known here: %w", m.Kind, cluster.EINVAL)
}

// bequeathed takes a part of what is told of the identity. They come in order.
func (x *floater) bequeathed(m *member.Message) error {
	if m.Parts < 1 || m.Parts > maxParts {
		return fmt.Errorf("what clients have open in %d parts: %w", m.Parts, cluster.EINVAL)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if m.Part == 0 {
		x.bequest = &bequest{epoch: m.Epoch, from: m.From, of: m.Of, parts: make([][]byte, m.Parts), at: time.Now()}
	}
	b := x.bequest
	if b == nil || b.epoch != m.Epoch || b.from != m.From || b.of != m.Of || len(b.parts) != m.Parts || b.next != m.Part || x.latest.Epoch >= m.Epoch {
		return fmt.Errorf("part %d of what clients have open is not the next one: %w", m.Part, cluster.EAGAIN)
	}
	b.parts[b.next] = append([]byte(nil), m.Body...)
	b.next++
	return nil
}

// forgetBequest drops what was told of an identity that has gone elsewhere, or stayed where
// it was. x.mu is held.
func (x *floater) forgetBequest() {
	b := x.bequest
	if b == nil {
		return
	}
	switch now := &x.latest; {
	case now.Epoch > b.epoch, now.Epoch == b.epoch && now.Node != x.f.self(),
		now.Epoch < b.epoch && time.Since(b.at) > unclaimed:
		x.bequest = nil
	}
}

// inherited returns what was told of an identity in an epoch, nil if that is not all there.
func (x *floater) inherited(epoch uint32) *bequest {
	x.mu.Lock()
	defer x.mu.Unlock()
	if b := x.bequest; b != nil && b.epoch == epoch && b.whole() {
		return b
	}
	return nil
}

// settle has the front-end from, which has handed s over, let the files go once they need
// it no more. That one does so by itself after volume.HoldTime.
func (f *frontEnd) settle(s *served, from cluster.NodeID, of uint32) {
	ctx, cancel := context.WithTimeout(f.ctx, time.Duration(volume.HoldTime))
	defer cancel()
	for wait := 50 * time.Millisecond; ; wait = min(2*wait, 5*time.Second) {
		err := s.program.Settle(ctx)
		if err == nil {
			err = f.n.member.Tell(ctx, from, member.Message{Kind: tellLetGo, Identity: s.id.ID, Epoch: s.id.Epoch, From: from, Of: of})
		}
		if err == nil || !pause(ctx, wait) {
			return
		}
		f.n.log.Debug("files that were handed over are kept open; trying again", "by", from, "err", err)
	}
}

// reach returns why a node can't be told now, if so: clients need not wait to find that out.
func (f *frontEnd) reach(ctx context.Context, to cluster.NodeID, id cluster.IdentityID) error {
	if to == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	err := f.n.member.Tell(ctx, to, member.Message{Kind: tellReach, Identity: id})
	if errors.Is(err, cluster.EVERSION) {
		return nil
	}
	return err
}

// bequeath tells a node of what clients have open, before it is to serve them. It reports
// whether that knows all. An error says that the identity must not be handed over now. It is
// told also if they have nothing open: it may have been told otherwise before.
func (f *frontEnd) bequeath(ctx context.Context, to cluster.NodeID, id registry.Identity, b *bequest) (whole bool, err error) {
	if to == "" {
		return true, nil // the identity is being removed
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	parts := b.parts[:min(len(b.parts), maxParts)]
	for i, part := range parts {
		err := f.n.member.Tell(ctx, to, member.Message{
			Kind: tellOpens, Identity: id.ID, Epoch: id.Epoch + 1, From: b.from, Of: b.of, Part: i, Parts: len(parts), Body: part,
		})
		if errors.Is(err, cluster.EVERSION) {
			f.n.log.Info("the next node is not told what clients have open to read: what is removed of that is kept for ten minutes",
				"addr", id.Addr, "because", err)
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	if len(parts) < len(b.parts) {
		f.n.log.Warn("clients have more files open to read than the next node can be told: what is removed of them is kept for ten minutes", "addr", id.Addr)
	}
	return len(parts) == len(b.parts), nil
}

func (f *frontEnd) self() cluster.NodeID { return cluster.NodeID(f.n.conf.Node.Name) }

type leavingKey struct {
	id    cluster.IdentityID
	epoch uint32
}

// linger keeps what the clients of an identity that was handed over have open here, until
// whoever serves them needs that no more.
func (f *frontEnd) linger(s *served) {
	defer f.stays(s)
	letGo := s.letGo
	if !s.whole {
		letGo = nil
	}
	t := time.NewTimer(time.Duration(volume.HoldTime))
	defer t.Stop()
	select {
	case <-letGo:
	case <-t.C:
	case <-f.ctx.Done():
		// The writers of this front-end will be fenced, and the files be kept a while. To let
		// them go now could be too early.
		return
	}
	s.program.LetGo()
}

// leaves notes that s is being handed over; stays undoes it.
func (f *frontEnd) leaves(s *served) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaving == nil {
		f.leaving = map[leavingKey]*served{}
	}
	f.leaving[leavingKey{s.id.ID, s.id.Epoch}] = s
}

func (f *frontEnd) stays(s *served) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.leaving, leavingKey{s.id.ID, s.id.Epoch})
}
