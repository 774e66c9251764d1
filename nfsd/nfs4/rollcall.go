package nfs4

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the part of late closes and roll calls that needs the file system or a COMPOUND.
// state/rollcall.go explains the mechanism.

const (
	// maxAwaited bounds the files that wait for the next Tick. Further ones are reported again later.
	maxAwaited = 4096
	// settleWait limits how long a step of a roll call waits for the volumes or another node.
	settleWait = 2 * time.Second
)

// closeLater queues the deletion of the record that a CLOSE ends, or returns false. A Kerberos client
// could not answer a roll call for a user whose ticket has expired.
func (c *compound) closeLater(ch *state.Change) bool {
	fs := c.fs.LateCloser
	if !ch.Late || fs == nil || c.call.Cred.GSS != nil || !c.p.atLevel(cluster.Level7) || c.p.moving(c.cur.Volume) || !fs.MayCloseLater(c.cur) {
		return false
	}
	if !c.client.ClosesLate() && c.p.state.SetClosesLate(c.client) {
		c.p.recordEventually(c.call.Context(), c.client.ID)
	}
	return c.client.ClosesLate() && fs.CloseLater(c.cur, ch.Drop[0])
}

// finishCloses precedes an open of f. If a crash left the record of a closed open beside a newer open by
// the same owner, the next front-end could take the closed one for the current one, and ignore its CLOSE.
func (c *compound) finishCloses(a *openArgs, f vfs.File) proto.Status {
	if a.created || !c.client.ClosesLate() || c.fs.LateCloser == nil {
		return proto.OK
	}
	return status(c.fs.LateCloser.FinishCloses(c.call.Context(), f))
}

// Awaited queues f for the next Tick.
func (w watcher) Awaited(f vfs.File) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	if len(w.p.awaited) < maxAwaited {
		w.p.awaited = append(w.p.awaited, f)
	}
}

// advanceRollCalls begins the roll calls that the awaited files need, and continues the others.
func (p *Program) advanceRollCalls(ctx context.Context) {
	p.mu.Lock()
	files := p.awaited
	p.awaited = nil
	p.mu.Unlock()
	clients := p.state.DoubtedClients()
	if len(clients) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	r := vfs.NewRequest(ctx, vfs.Cred{})
	for _, f := range files {
		states, _ := p.fs.States(r, f) // after an error, the file is reported again
		if slices.ContainsFunc(states, func(s vfs.State) bool { return s.Kind == vfs.StateDelegation }) {
			continue // an ordinary recall is no reason for a roll call
		}
		for i := range states {
			if c := p.state.Client(states[i].Client); c != nil && p.state.Doubtful(c, &states[i]) {
				c.SetWanted(true)
			}
		}
	}
	for _, c := range clients {
		if c.Wanted() {
			p.summon(ctx, c)
		}
	}
}

// summon takes a wanted client to the second step of its roll call, once it has no delegations. It cancels
// the roll call if the client has state that others could take from it before it has reclaimed that.
func (p *Program) summon(ctx context.Context, c *state.Client) {
	if !p.state.RecallClient(c, p.cfg.Now()) {
		p.recalls.Wake()
		return
	}
	if p.mayBeReferred(c) {
		return
	}
	denials, fragile := p.state.Denials(c), c.Migrated()
	err := p.fs.ClientStates(vfs.NewRequest(ctx, vfs.Cred{}), c.ID, func(_ vfs.File, s vfs.State) bool {
		fragile = fragile || s.Kind == vfs.StateCopy || s.Kind == vfs.StateOpen && s.Deny != 0 || p.isMovedLock(c, &s)
		return !fragile
	})
	if fragile {
		c.SetWanted(false)
	}
	if err != nil || fragile {
		return
	}
	if !p.state.Summon(c, denials) {
		return
	}
	if p.record(ctx, c.ID) == proto.OK {
		p.log.Info("asking a client to reclaim its open files, because it may have closed some just before a failover", event.Client.Attr(), "client", c.Owner)
	}
}

// mayBeReferred reports whether a reclaim by c could get NFS4ERR_MOVED, after which Linux gives the file up.
func (p *Program) mayBeReferred(c *state.Client) bool {
	fs := p.fs.Referrals
	return fs != nil && (fs.Switching() || c.HasYetToFollow(func(id vfs.VolumeID) bool { return fs.Absent(id) != nil }))
}

// SettleOpens makes sure that the records of f do not count for a client of this identity that has closed
// it. If pending is true, the client has yet to answer a roll call, and the caller should ask again later.
func (p *Program) SettleOpens(ctx context.Context, client uint64, f vfs.File) (pending bool, _ error) {
	if p.fs.LateCloser == nil {
		return false, nil
	}
	if err := p.fs.LateCloser.FinishCloses(ctx, f); err != nil {
		return false, err
	}
	states, err := p.fs.States(vfs.NewRequest(ctx, vfs.Cred{}), f)
	if err != nil {
		return false, err
	}
	c := p.state.Client(client)
	for i := range states {
		if c != nil && p.state.Doubtful(c, &states[i]) {
			p.beginRollCall(ctx, c)
			break
		}
	}
	return p.state.RollCallPending(client, p.cfg.Now()), nil
}

// SettleVolume begins the roll calls of the clients that have doubtful records in a volume, because the next
// pool could not ask them. It returns one of the clients that are in a roll call, or 0.
func (p *Program) SettleVolume(ctx context.Context, id vfs.VolumeID) (client uint64, _ error) {
	if p.fs.LateCloser == nil {
		return 0, nil
	}
	r := vfs.NewRequest(ctx, vfs.Cred{})
	for _, c := range p.state.DoubtedClients() {
		doubtful := false
		err := p.fs.LateCloser.ClientStatesIn(r, id, c.ID, func(_ vfs.File, s vfs.State) bool {
			doubtful = p.state.Doubtful(c, &s)
			return !doubtful
		})
		if err != nil {
			return 0, err
		}
		if doubtful {
			p.beginRollCall(ctx, c)
		}
	}
	return p.state.AnyRollCall(p.cfg.Now()), nil
}

// beginRollCall takes the first steps at once, so that the caller sees whether the roll call is cancelled.
func (p *Program) beginRollCall(ctx context.Context, c *state.Client) {
	c.SetWanted(true)
	if c.Wanted() {
		p.summon(ctx, c)
	}
}

// settleBeforeDeny settles the opens of f that would conflict with a deny mode although they may be
// closed. It returns EAGAIN while a roll call is pending. The opens of an unreachable front-end stay.
func (p *Program) settleBeforeDeny(ctx context.Context, f vfs.File, deny uint8) error {
	if !p.atLevel(cluster.Level7) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	states, _ := p.fs.States(vfs.NewRequest(ctx, vfs.Cred{}), f) // the operation itself reports an error
	asked := map[uint64]bool{}
	for i := range states {
		s := &states[i]
		if s.Access&deny == 0 || !state.MayBeClosed(s) || asked[s.Client] {
			continue
		}
		asked[s.Client] = true
		settle := p.cfg.SettleOpens
		if cluster.ClientIdentity(s.Client) == p.cfg.Identity {
			settle = p.SettleOpens
		}
		if settle == nil {
			continue
		}
		pending, err := settle(ctx, s.Client, f)
		if err != nil {
			p.log.Debug("failed to ask whether a conflicting open has been closed", "client", s.Client, "err", err)
		}
		if pending {
			return cluster.EAGAIN
		}
	}
	return nil
}

// settleForOpen is settleBeforeDeny for the file of an OPEN. A retry must get its stored result.
func (c *compound) settleForOpen(a *openArgs) proto.Status {
	if a.deny == 0 || c.replay || a.claim == proto.ClaimPrevious {
		return proto.OK
	}
	f := c.cur
	if a.name != "" {
		var err error
		f, _, err = c.fs.Lookup(vfs.NewRequest(c.call.Context(), *c.req.Cred()), c.cur, a.name)
		if err != nil {
			return proto.OK // the operation itself creates the file, or reports the error
		}
	}
	return status(c.p.settleBeforeDeny(c.call.Context(), f, uint8(a.deny)))
}

// predecessorHas reports whether the client's predecessor has a record of the open that a reclaims. The open
// then needs no permission, which the file may have lost since. Only Kerberos would identify its user.
func (c *compound) predecessorHas(a *openArgs, f vfs.File) bool {
	old := c.client.Predecessor()
	if old == 0 || c.call.Cred.GSS != nil {
		return false
	}
	states, _ := c.fs.States(&c.req, f) // after an error, the permission decides
	return slices.ContainsFunc(states, func(s vfs.State) bool {
		return s.Client == old && s.Kind == vfs.StateOpen && a.access&^uint32(s.Access) == 0 && bytes.Equal(s.Owner, a.owner)
	})
}

// keepsStateOf reports whether the state of the client old must outlast its replacement by the client id.
func (p *Program) keepsStateOf(id, old uint64) bool {
	return p.state.Succeeds(id, old) && mutation.RollCallKeeps.Holds()
}

// endRollCall releases the client's predecessor, if it has one.
func (c *compound) endRollCall() proto.Status {
	old := c.client.Predecessor()
	if old == 0 {
		return proto.OK
	}
	if err := c.fs.ReleaseClient(c.call.Context(), old); err != nil {
		return status(err)
	}
	for _, f := range c.p.state.EndRollCall(c.client) {
		c.fs.Close(f)
	}
	return proto.OK
}
