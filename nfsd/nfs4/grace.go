package nfs4

import (
	"bytes"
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

// reclaimsLost reports whether the client may reclaim state of which the server has no record.
func (c *compound) reclaimsLost() bool {
	return c.p.cfg.Grace() && c.p.state.Reclaims(c.client)
}

// admitClaim checks whether a reclaim, or else a new request that could conflict with one, may be
// executed now. lost is the result of reclaimsLost for a reclaim.
func (c *compound) admitClaim(reclaim, conflicts bool) (lost bool, st proto.Status) {
	switch {
	case !reclaim && conflicts && c.p.cfg.Grace():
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

// lockedBefore reports whether the records of f show that the client had the open that a reclaims, and a lock. The open then
// needs no permission, which the file may have lost since. Only Kerberos would identify its user.
func (c *compound) lockedBefore(a *openArgs, f vfs.File) bool {
	if c.call.Cred.GSS != nil {
		return false
	}
	states, _ := c.fs.States(&c.req, f) // after an error, the permission decides
	former := map[uint64]bool{c.client.Migrant(): true}
	for i := range states {
		id, owner, ok := lockHolder(&states[i])
		if !ok {
			continue
		}
		digests := append(c.formerDigests(string(owner)), c.p.digest(c.client.LockName(), string(owner)))
		if slices.Contains(digests, states[i].Digest) {
			former[id] = true
		}
	}
	return slices.ContainsFunc(states, func(s vfs.State) bool {
		return former[s.Client] && s.Kind == vfs.StateOpen && a.access&^uint32(s.Access) == 0 && bytes.Equal(s.Owner, a.owner)
	})
}

// lockHolder returns the client and the lock-owner of a lock state, or of the lock that a note stands for.
func lockHolder(s *vfs.State) (client uint64, owner []byte, ok bool) {
	const wireHead = 8 // the client id; see wireOwner

	switch noted, isNote := s.NotedLock(); {
	case s.Kind != vfs.StateLock:
	case isNote && len(noted.Wire) >= wireHead:
		return noted.Client, noted.Wire[wireHead:], true
	case s.Client != vfs.NoteClient && len(s.Owner) >= len(s.Other):
		return s.Client, s.Owner[len(s.Other):], true
	}
	return 0, nil, false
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
		if err := p.noteLocks(r, f, s); err != nil {
			return err
		}
		if err := p.fs.Unlock(r, f, vfs.Lock{Owner: s.Digest, Client: s.Client, End: math.MaxUint64}); err != nil {
			return err
		}
	}
	return p.fs.DropState(r, f, s.Other, true)
}

// noteLocks leaves notes for the locks of a lock state, as a recovery does. Only the end of a grace period deletes notes.
func (p *Program) noteLocks(r *vfs.Request, f vfs.File, s vfs.State) error {
	if !p.cfg.Grace() {
		return nil
	}
	locks, err := p.fs.Locks(r, f, s.Client)
	for _, l := range locks {
		if err == nil && l.Owner == s.Digest {
			err = p.fs.PutState(r, f, l.Note())
		}
	}
	return err
}
