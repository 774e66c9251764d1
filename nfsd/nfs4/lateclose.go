package nfs4

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the part of late closes that needs the file system or a COMPOUND.
// state/lateclose.go explains the mechanism.

// settleWait limits how long a deny mode waits for the queued closes of its file.
const settleWait = 2 * time.Second

// closeInBatch lets the deletion of the record that a CLOSE ends share a commit with others. It waits for that
// commit unless the file may be closed late, and a witness has the close. If it returns false, the caller must delete the record.
func (c *compound) closeInBatch(ch *state.Change) bool {
	if !ch.Late || c.call.Cred.GSS != nil || c.p.cfg.Moving(c.cur.Volume) {
		return false
	}
	mayBeLate := c.fs.MayCloseLater(c.cur)
	if !c.fs.CloseLater(c.cur, ch.Drop[0]) {
		return false
	}
	witnessed := mayBeLate && c.p.cfg.Witness(c.call.Context(), ch.Proof)
	return witnessed || c.awaitClose(ch.Drop[0])
}

// awaitClose waits for a queued close of the current file, and reports whether its record is gone. A close also
// leaves the queue when this front-end is fenced.
func (c *compound) awaitClose(other vfs.StateID) bool {
	ctx := c.call.Context()
	if err := c.fs.FinishCloses(ctx, c.cur); err != nil {
		return false
	}
	states, err := c.fs.StatesOf(vfs.NewRequest(ctx, vfs.Cred{}), c.cur, c.client.ID)
	if err != nil {
		return errno(err) == cluster.ESTALE // the close has freed a removed file
	}
	return !slices.ContainsFunc(states, func(s vfs.State) bool { return s.Other == other })
}

// finishCloses precedes an open of f. If a crash left the record of a closed open beside a newer open by
// the same owner, the next front-end could take the closed one for the current one, and ignore its CLOSE.
func (c *compound) finishCloses(a *openArgs, f vfs.File) proto.Status {
	if a.created {
		return proto.OK
	}
	return status(c.fs.FinishCloses(c.call.Context(), f))
}

// SettleOpens waits for the closes of f that this front-end has queued.
func (p *Program) SettleOpens(ctx context.Context, f vfs.File) error {
	return p.fs.FinishCloses(ctx, f)
}

// settleBeforeDeny waits for the queued closes of those opens of f that would conflict with a deny mode.
// The opens of an unreachable front-end stay.
func (p *Program) settleBeforeDeny(ctx context.Context, f vfs.File, deny uint8) {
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
		var err error
		if cluster.ClientIdentity(s.Client) == p.cfg.Identity {
			err = p.SettleOpens(ctx, f)
		} else {
			err = p.cfg.SettleOpens(ctx, s.Client, f)
		}
		if err != nil {
			p.log.Debug("failed to ask whether a conflicting open has been closed", "client", s.Client, "err", err)
		}
	}
}

// settleForOpen is settleBeforeDeny for the file of an OPEN. A retry must get its stored result.
func (c *compound) settleForOpen(a *openArgs) {
	if a.deny == 0 || c.replay || a.claim == proto.ClaimPrevious {
		return
	}
	f := c.cur
	if a.name != "" {
		var err error
		f, _, err = c.fs.Lookup(vfs.NewRequest(c.call.Context(), *c.req.Cred()), c.cur, a.name)
		if err != nil {
			return // the operation itself creates the file, or reports the error
		}
	}
	c.p.settleBeforeDeny(c.call.Context(), f, uint8(a.deny))
}

// CloseOpen ends a recorded open of a client of this identity for an administrator. A client that still
// uses the open is told that its stateid is bad, and opens the file again. The error is ELOCKED if the
// client has a lock state on the file, because its locks depend on its opens.
func (p *Program) CloseOpen(ctx context.Context, client uint64, f vfs.File, other vfs.StateID) error {
	return p.closeOpenIf(ctx, client, f, other, func([]vfs.State) bool { return true })
}

// FinishLateClose deletes the record that a previous front-end has left of a closed open, if there is one.
func (p *Program) FinishLateClose(ctx context.Context, l state.LateClose) error {
	f := vfs.File{Volume: l.Volume, Ino: l.Ino, Gen: l.Gen}
	isLeftover := func(s vfs.State) bool { return l.Epoch < p.cfg.Epoch && l.Ends(s.Other, s.Seq, s.Request) }
	return p.closeOpenIf(ctx, l.Client, f, l.Other, func(states []vfs.State) bool { return slices.ContainsFunc(states, isLeftover) })
}

// closeOpenIf implements CloseOpen. It does nothing unless wanted holds for the file's states.
func (p *Program) closeOpenIf(ctx context.Context, client uint64, f vfs.File, other vfs.StateID, wanted func([]vfs.State) bool) error {
	if !p.gate.Enter(ctx) {
		return cluster.EAGAIN.Errorf("the client's address is moving to another node: retry")
	}
	defer p.gate.Leave()
	mu := p.fileLock(client, f)
	mu.Lock()
	defer mu.Unlock()
	r := vfs.NewRequest(ctx, vfs.Cred{})
	states, err := p.fs.States(r, f)
	if err != nil || !wanted(states) {
		return err
	}
	recordsLock := slices.ContainsFunc(states, func(s vfs.State) bool { return s.Client == client && s.Kind == vfs.StateLock })
	c := p.state.Client(client)
	if recordsLock || c != nil && c.HasLockState(f) {
		return cluster.ELOCKED
	}
	if err := p.fs.DropState(r, f, other, true); err != nil {
		return err
	}
	if c != nil && p.state.ForgetOpen(c, f, other) {
		p.fs.Close(f)
	}
	return nil
}
