package datapath

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
)

// MetadataFull implements vfs.Space.
func (p *Path) MetadataFull(id cluster.VolumeID) bool { return p.member.MetadataFull(id) }

// Capacity implements vfs.Space.
func (p *Path) Capacity(id cluster.VolumeID, class cluster.Class) (total, free, avail uint64) {
	return p.Space.Fit(id, class)
}

// SpaceReturns implements vfs.Space.
func (p *Path) SpaceReturns(ctx context.Context, id cluster.VolumeID, file cluster.Attr, need uint64) bool {
	return p.Returning.ShouldWait(ctx, id, file, need)
}

// YieldingBins returns the bins of a volume that give way to writers, oldest first. A pause of all deletions keeps them.
func (p *Path) YieldingBins(v *member.Volume) []volume.Removal {
	view := v.View()
	_, mirror := view.Mirror()
	settings, err := p.member.Registry()
	kept := err != nil || settings.DeletionsPaused() || mirror || v.Record().State != registry.VolumeLive
	if kept || volume.FeatureYieldingBins.Check(p.member.Level()) != nil {
		return nil
	}
	return slices.DeleteFunc(view.Removals(), func(r volume.Removal) bool { return !view.IsBin(&r) })
}

// Scarce reports whether the space that clients can fill in one of a volume's classes is below a twentieth, and
// less than some bins hold. Smaller bins are not worth their undo until a writer needs the space.
func (s *Space) Scarce(v *member.Volume, bins []volume.Removal) bool {
	binned, _ := binnedBytes(v.View(), bins)
	return slices.ContainsFunc(v.View().OpenSets(), func(set volume.ReplicaSet) bool {
		total, _, avail := s.Fit(v.Info.ID, cluster.Class{Copies: set.Copies, Code: set.Code, Disk: set.Disk})
		return avail < min(total/20, binned)
	})
}

// OutOfSpace reports whether a volume's metadata is full, or a writer on any node waits for space that the volume may hold.
func (r *Returning) OutOfSpace(v *member.Volume) bool {
	if r.path.MetadataFull(v.Info.ID) {
		return true
	}
	r.mu.Lock()
	wanted := time.Since(r.heardWaiter) < waiterMemory
	r.mu.Unlock()
	someFull := false
	groups := v.View().SetGroups()
	for id, facts := range r.path.Space.summary().stores {
		if facts.Full && slices.ContainsFunc(groups, func(g volume.SetGroup) bool { return slices.Contains(g.Members, id) }) {
			return wanted
		}
		someFull = someFull || facts.Full
	}
	return wanted && !someFull // a reservation can lack space on any disk
}
