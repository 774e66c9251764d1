package nfs4

import (
	"bytes"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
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
	former := map[uint64]bool{}
	for i := range states {
		id, owner, ok := lockHolder(&states[i])
		if ok && states[i].Digest == c.p.digest(c.client.LockName(), string(owner)) {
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
	if p.state.Client(id) == nil {
		return nil
	}
	r := vfs.NewRequest(ctx, vfs.Cred{})
	var files []vfs.File
	var states []vfs.State
	err := p.fs.ClientStates(r, id, func(f vfs.File, s vfs.State) bool {
		if s.Kind == vfs.StateDelegation || s.Deny != 0 {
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

// disarm drops a delegation. An open stays, without access or deny modes, to keep its file.
func (p *Program) disarm(r *vfs.Request, f vfs.File, s vfs.State) error {
	if s.Kind == vfs.StateOpen {
		s.Access, s.Deny = 0, 0
		return p.fs.PutState(r, f, s)
	}
	return p.fs.DropState(r, f, s.Other, true)
}
