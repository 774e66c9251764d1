package vfs

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
)

// unset stands for the dependencies that the power-cut test does not pass yet.
type unset struct {
	FrontEnd
	Space
	Locator
	MetadataLoads
	Group
	listen func(fsm.Listener) func()
}

func (unset) AwaitLease(context.Context) bool          { return true }
func (unset) Fenced(VolumeID)                          {}
func (unset) MetadataFull(VolumeID) bool               { return false }
func (unset) NoSpace(VolumeID, Class) bool             { return false }
func (unset) OnHardDisks([]cluster.StoreID) bool       { return false }
func (unset) Saturated() bool                          { return false }
func (unset) Current(uint64) (forInode, forAll bool)   { return false, false }
func (unset) LocalIndex() (uint64, bool)               { return 0, false }
func (unset) Snapshot() *fsm.Snapshot                  { return nil }
func (u unset) Listen(fn fsm.Listener) (cancel func()) { return u.listen(fn) }

func (c *Config) fillUnset() {
	if c.FrontEnd == nil {
		c.FrontEnd, c.Space, c.Locator, c.MetadataLoads = unset{}, unset{}, unset{}, unset{}
		c.Runner, c.Purges = runner.New(c.Logger), func(volume.View) bool { return false }
	}
}

func (v *Mount) fillUnset() {
	if v.Listen != nil {
		v.Lease, v.Machine = unset{Group: v.Group}, unset{listen: v.Listen}
	}
}
