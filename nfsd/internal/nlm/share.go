package nlm

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// maxFileStates is the number of a file's recorded states at which new shares are refused.
const maxFileStates = 16384

func (r *request) shareID() (id vfs.StateID) {
	copy(id[:], r.want.Owner[:])
	return id
}

func (r *request) hasShare(states []vfs.State) bool {
	return slices.ContainsFunc(states, func(s vfs.State) bool { return s.Other == r.shareID() })
}

// share records a share reservation as an open, so that it conflicts with NFSv4 opens.
func (r *request) share() error {
	share := vfs.State{
		Other: r.shareID(), Kind: vfs.StateOpen, Client: r.want.Client, Access: uint8(r.access), Deny: uint8(r.deny),
		Owner: slices.Concat(r.want.Wire, r.want.Owner[:]), // opens with equal owners do not conflict
	}
	rights := uint32(anyAccess)
	if share.Access&vfs.ShareWrite != 0 {
		rights = vfs.AccessModify | vfs.AccessExtend
	}
	if err := r.authorize(rights, share.Disturbs()); err != nil {
		return err
	}
	onlyHeld, err := r.admitClaim()
	if err != nil {
		return err
	}
	if err := r.undelegate(share.Disturbs()); err != nil {
		return err
	}
	if share.Deny != 0 {
		r.cfg.Settle(r.ctx, r.file, share.Deny)
	}
	states, err := r.cfg.FS.States(r.req, r.file)
	switch {
	case err != nil:
		return err
	case r.hasShare(states):
	case onlyHeld:
		return cluster.ESHARE
	case len(states) >= maxFileStates:
		return cluster.ENOSPC
	default:
		if err := r.checkLimit(); err != nil {
			return err
		}
	}
	for _, s := range states {
		if s.Access&share.Deny|s.Deny&share.Access != 0 && s.Other != share.Other && !r.expire(s.Client) {
			break
		}
	}
	return r.fenced.PutState(r.req, r.file, share)
}

// unshare needs no permission: only the holder can name its share.
func (r *request) unshare() error {
	states, err := r.cfg.FS.States(r.req, r.file)
	if r.hasShare(states) || errors.Is(err, cluster.ESTALE) { // a deleted volume keeps its shares
		err = r.fenced.DropState(r.req, r.file, r.shareID(), true)
	}
	if errors.Is(err, cluster.ESTALE) {
		return nil
	}
	return err
}
