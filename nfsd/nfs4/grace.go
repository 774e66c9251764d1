package nfs4

import (
	"context"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the part of the grace period after a recovery that needs the file system or a COMPOUND.
// state/grace.go explains the mechanism. Only locks, deny modes and delegations wait for its end.

func (p *Program) inGrace() bool { return p.cfg.Grace != nil && p.cfg.Grace() }

// reclaimsLost reports whether the client may reclaim state of which the server has no record.
func (c *compound) reclaimsLost() bool {
	return c.p.state.AnswersRollCall(c.client) || c.p.inGrace() && c.p.state.Reclaims(c.client)
}

// admitClaim checks whether a reclaim, or else a new request that could conflict with one, may be
// executed now. lost is the result of reclaimsLost for a reclaim.
func (c *compound) admitClaim(reclaim, conflicts bool) (lost bool, st proto.Status) {
	switch {
	case !reclaim && conflicts && c.p.inGrace():
		return false, proto.ErrGrace
	case !reclaim:
		return false, proto.OK
	case c.reclaimsLost():
		return true, proto.OK
	case !c.p.state.MayReclaim(c.client, c.p.cfg.Now()):
		return false, proto.ErrNoGrace
	}
	return false, proto.OK
}

// clearForReclaim disarms those records of an obsolete client that would conflict with its own reclaims.
// The others stay until the grace period has ended, so that a file without a name outlives its old open.
func (p *Program) clearForReclaim(ctx context.Context, id uint64) error {
	old := p.state.Client(id)
	if old == nil {
		return nil
	}
	r := vfs.NewRequest(ctx, vfs.Cred{})
	var files []vfs.File
	var states []vfs.State
	err := p.fs.ClientStates(r, id, func(f vfs.File, s vfs.State) bool {
		if p.isMovedLock(old, &s) || s.Kind == vfs.StateDelegation || s.Deny != 0 {
			files, states = append(files, f), append(states, s)
		}
		return true
	})
	if err != nil {
		return err
	}
	for i, s := range states {
		if err := p.disarm(r, files[i], s); err != nil && errno(err) != cluster.ESTALE {
			return err
		}
	}
	return nil
}

// replaceMoved is holdAs for a lost open of a client that comes from another pool. Its migrant may still
// have the old open. That must not be continued: its deny modes would refuse the reclaim, and Linux waits
// 5 s for each reclaimed stateid that is not new, so that it would miss the end of the grace period.
func (c *compound) replaceMoved(a *state.OpenArgs) (state.Opened, proto.Status) {
	r := vfs.NewRequest(c.call.Context(), vfs.Cred{})
	states, err := c.fs.States(r, a.File)
	if err != nil {
		return state.Opened{}, status(err)
	}
	old := c.p.state.Claims(c.client, states, state.Stateid{}, a.Owner)
	for _, s := range states {
		if !slices.Contains(old, s.Other) {
			continue
		}
		if err := c.p.disarm(r, a.File, s); err != nil {
			return state.Opened{}, status(err)
		}
		if s.Kind == vfs.StateOpen {
			a.Replaces = append(a.Replaces, s.Other)
		}
	}
	return c.holdAs(a, nil)
}

// isMovedLock reports whether s is a lock state of c that has come from another pool. It has another digest,
// so a reclaim would not replace its locks.
func (p *Program) isMovedLock(c *state.Client, s *vfs.State) bool {
	return s.Kind == vfs.StateLock && len(s.Owner) >= len(s.Other) && s.Digest != p.digest(c.LockName(), string(s.Owner[len(s.Other):]))
}

// disarm drops a state with its locks. An open stays, without access or deny modes, to keep its file.
func (p *Program) disarm(r *vfs.Request, f vfs.File, s vfs.State) error {
	if s.Kind == vfs.StateOpen {
		s.Access, s.Deny = 0, 0
		return p.fs.PutState(r, f, s)
	}
	if s.Kind == vfs.StateLock {
		if err := p.fs.Unlock(r, f, vfs.Lock{Owner: s.Digest, Client: s.Client, End: math.MaxUint64}); err != nil {
			return err
		}
	}
	return p.fs.DropState(r, f, s.Other, true)
}
