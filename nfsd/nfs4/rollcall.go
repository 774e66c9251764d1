package nfs4

import (
	"bytes"
	"context"
	"slices"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// This file finishes the roll calls that release 0.4 has begun. state/rollcall.go explains them.

// SettleVolume returns a client that is answering a roll call, or 0. No volume must move
// meanwhile, because Linux gives up a file whose reclaim gets NFS4ERR_MOVED.
func (p *Program) SettleVolume(context.Context, vfs.VolumeID) (client uint64, _ error) {
	return p.state.AnyRollCall(p.cfg.Now()), nil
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

// endRollCall releases the client's predecessor, if it has one.
func (c *compound) endRollCall() proto.Status {
	old := c.client.Predecessor()
	if old == 0 {
		return proto.OK
	}
	if err := c.fs.ReleaseClient(c.call.Context(), old); err != nil {
		return status(err)
	}
	c.p.state.EndRollCall(c.client)
	return proto.OK
}
