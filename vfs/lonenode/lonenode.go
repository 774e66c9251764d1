// Package lonenode gives tests the dependencies of a vfs.System that runs on a single node.
package lonenode

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/home"
)

// Config returns the configuration of a System on a lone node named "a".
func Config(placer vfs.Placer, blobs vfs.BlobReader) vfs.Config {
	log, node := slog.New(slog.DiscardHandler), Node{}
	return vfs.Config{
		Key: vfs.HandleKey{1}, Node: "a", Placer: placer, Blobs: blobs,
		FrontEnd: node, Space: node, Locator: node, Objects: node, Remotes: node, MetadataLoads: node, Control: node,
		Homes:  home.New(home.Config{Self: "a", Members: func() []cluster.NodeID { return []cluster.NodeID{"a"} }, Logger: log}),
		Logger: log, Runner: runner.New(log),
		Now:    func() cluster.Time { return cluster.Time(time.Now().UnixNano()) },
		Nonce:  rand.Uint64,
		Level:  func() cluster.Level { return cluster.NewestLevel },
		Purges: func(volume.View) bool { return false },
	}
}

// A Node is the surroundings of a System that is never taken over, has idle SSDs of unknown
// capacity, and has no remotes. A test embeds it to change single answers.
type Node struct{}

// AwaitLease implements vfs.FrontEnd.
func (Node) AwaitLease(context.Context) bool { return true }

// Fenced implements vfs.FrontEnd.
func (Node) Fenced(vfs.VolumeID) {}

// Reclaiming implements vfs.FrontEnd.
func (Node) Reclaiming() bool { return false }

// Releasing implements vfs.FrontEnd.
func (Node) Releasing(vfs.VolumeID, uint64) {}

// MetadataFull implements vfs.Space.
func (Node) MetadataFull(vfs.VolumeID) bool { return false }

// NoSpace implements vfs.Space.
func (Node) NoSpace(vfs.VolumeID, vfs.Class) bool { return false }

// Capacity implements vfs.Space.
func (Node) Capacity(vfs.VolumeID, vfs.Class) (total, free, avail uint64) { return 0, 0, 0 }

// SpaceReturns implements vfs.Space.
func (Node) SpaceReturns(context.Context, vfs.VolumeID, vfs.Attr, uint64) bool { return false }

// Pattern implements vfs.Locator.
func (Node) Pattern(cluster.GroupID, placement.Options) placement.Pattern {
	return placement.Pattern{}
}

// NodeOf implements vfs.Locator.
func (Node) NodeOf(cluster.StoreID) cluster.NodeID { return "" }

// OnHardDisks implements vfs.Locator.
func (Node) OnHardDisks([]cluster.StoreID) bool { return false }

// ReadObject implements vfs.ObjectReader.
func (Node) ReadObject(context.Context, *volume.Object, uint32, []byte) error { return cluster.EIO }

// ObserveRead implements vfs.ObjectReader.
func (Node) ObserveRead(context.Context, vfs.VolumeID, cluster.BlobID, *volume.Object, uint32, []byte) error {
	return nil
}

// Throttle implements vfs.RemoteLimits.
func (Node) Throttle(context.Context, cluster.RemoteID, int) error { return nil }

// Saturated implements vfs.MetadataLoads.
func (Node) Saturated() bool { return false }

// AwaitLoads implements vfs.MetadataLoads.
func (Node) AwaitLoads(context.Context) {}

// Report implements vfs.Controller. The report consists of zeros.
func (Node) Report(_ context.Context, call vfs.ControlCall) ([]byte, error) {
	return make([]byte, vfs.Report(call.Name).Size()), nil
}

// Change implements vfs.Controller. It refuses nothing.
func (Node) Change(_ context.Context, _ vfs.ControlCall, cmd fsm.Body, commit func(fsm.Body) error) error {
	return commit(cmd)
}

// NoteMiss implements vfs.Controller.
func (Node) NoteMiss(vfs.ControlCall, *vfs.Attr, uint64) {}

// NoLease returns a read lease that never holds, so that every read takes a read index from g.
func NoLease(g vfs.Group) vfs.ReadLease { return noLease{g} }

type noLease struct{ vfs.Group }

func (noLease) Current(uint64) (forInode, forAll bool) { return false, false }

func (noLease) LocalIndex() (uint64, bool) { return 0, false }
