// Package capability finds the optional interfaces of a vfs.FS, once for all protocols.
package capability

import (
	"slices"

	"github.com/hawserfs/hawser/vfs"
)

// An FS is a file system together with its optional interfaces. A field is nil if the file
// system does not implement it. The fields never change.
type FS struct {
	vfs.FS

	ACLs        vfs.ACLFS
	Admitter    vfs.Admitter
	Fencer      vfs.LayoutFencer
	Holders     vfs.HolderFS
	Immutables  vfs.ImmutableFS
	LateCloser  vfs.LateCloseFS
	Migrants    vfs.MigrantFS
	Parents     vfs.ParentFS
	Peeker      vfs.PeekFS
	Preloader   vfs.Preloader
	Quorums     vfs.QuorumFS
	Quotas      vfs.QuotaFS
	Referrals   vfs.ReferralFS
	Reopens     vfs.ReopenFS
	Reserver    vfs.ReserveFS
	Results     vfs.ResultFS
	Revalidator vfs.Revalidator
	SealFinder  vfs.SealFinder
	Seals       vfs.SealFS
	Slots       vfs.SlotFS
	Snapshots   vfs.SnapshotFinder
	StateFinder vfs.StateFinder
	Striper     vfs.Striper
}

// The cluster's file system must have every capability, or a feature would be switched off
// silently. The literal has no keys, so that it does not compile if it omits a field.
var _ = func(s *vfs.System) FS {
	return FS{s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s}
}

// Resolve finds the optional interfaces of fs.
func Resolve(fs vfs.FS) *FS {
	c := &FS{FS: fs}
	c.ACLs, _ = fs.(vfs.ACLFS)
	c.Admitter, _ = fs.(vfs.Admitter)
	c.Fencer, _ = fs.(vfs.LayoutFencer)
	c.Holders, _ = fs.(vfs.HolderFS)
	c.Immutables, _ = fs.(vfs.ImmutableFS)
	c.LateCloser, _ = fs.(vfs.LateCloseFS)
	c.Migrants, _ = fs.(vfs.MigrantFS)
	c.Parents, _ = fs.(vfs.ParentFS)
	c.Peeker, _ = fs.(vfs.PeekFS)
	c.Preloader, _ = fs.(vfs.Preloader)
	c.Quorums, _ = fs.(vfs.QuorumFS)
	c.Quotas, _ = fs.(vfs.QuotaFS)
	c.Referrals, _ = fs.(vfs.ReferralFS)
	c.Reopens, _ = fs.(vfs.ReopenFS)
	c.Reserver, _ = fs.(vfs.ReserveFS)
	c.Results, _ = fs.(vfs.ResultFS)
	c.Revalidator, _ = fs.(vfs.Revalidator)
	c.SealFinder, _ = fs.(vfs.SealFinder)
	c.Seals, _ = fs.(vfs.SealFS)
	c.Slots, _ = fs.(vfs.SlotFS)
	c.Snapshots, _ = fs.(vfs.SnapshotFinder)
	c.StateFinder, _ = fs.(vfs.StateFinder)
	c.Striper, _ = fs.(vfs.Striper)
	return c
}

// StatesOf is that of vfs.StateFinder, for any file system.
func (c *FS) StatesOf(r *vfs.Request, f vfs.File, client uint64) ([]vfs.State, error) {
	if c.StateFinder != nil {
		return c.StateFinder.StatesOf(r, f, client)
	}
	states, err := c.States(r, f)
	return slices.DeleteFunc(states, func(s vfs.State) bool { return s.Client != client }), err
}

// Disturbed is that of vfs.StateFinder, for any file system.
func (c *FS) Disturbed(r *vfs.Request, f vfs.File) (bool, error) {
	if c.StateFinder != nil {
		return c.StateFinder.Disturbed(r, f)
	}
	states, err := c.States(r, f)
	return slices.ContainsFunc(states, func(s vfs.State) bool {
		return s.Kind == vfs.StateCopy || s.Kind == vfs.StateDelegation || s.Disturbs()
	}), err
}
