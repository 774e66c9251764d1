package datapath

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
)

const (
	// Space is scarce while clients can fill less than one part in scarceShare.
	scarceShare = 20
	// returnMargin is how much longer than Config.FreeDelay the space of a bin may take to reach a writer. With
	// a client's pause of 15 s, it must stay below the limit of spaceWaits, so that a further demand comes in time.
	returnMargin = 40 * time.Second
	// maxReportedBins bounds a spaceReport. Beyond it, neighbouring bins are reported as one.
	maxReportedBins = 1024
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
	if kept {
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
		return avail < min(total/scarceShare, binned)
	})
}

// mayRelieve reports whether a volume may hold the space that writers lack.
func (s *Space) mayRelieve(view volume.View) bool {
	someFull := false
	groups := view.SetGroups()
	for id, facts := range s.summary().stores {
		if facts.Full && slices.ContainsFunc(groups, func(g volume.SetGroup) bool { return slices.Contains(g.Members, id) }) {
			return true
		}
		someFull = someFull || facts.Full
	}
	return !someFull // a reservation can lack space on any disk
}

// A binSize is the age of a bin, and the most data that it holds.
type binSize struct {
	Removed cluster.Time `json:"removed"`
	Bytes   uint64       `json:"bytes"`
}

func sortBins(bins []binSize) {
	slices.SortFunc(bins, func(a, b binSize) int { return cmp.Compare(a.Removed, b.Removed) })
}

// binSizes describes the bins that are not being freed yet.
func binSizes(view volume.View, bins []volume.Removal) (sizes []binSize) {
	for _, r := range bins {
		if size, _ := view.RemovalSize(r.Ino); !r.Freeing {
			sizes = append(sizes, binSize{r.Removed, size.Bytes})
		}
	}
	return sizes
}

// usefulBins returns the bins of the last estimates, for a spaceReport.
func (r *Returning) usefulBins() (merged []binSize) {
	var all []binSize
	for _, e := range r.estimates {
		all = append(all, e.bins...)
	}
	sortBins(all)
	for chunk := range slices.Chunk(all, len(all)/maxReportedBins+1) {
		var sum binSize
		for _, b := range chunk {
			sum = binSize{b.Removed, sum.Bytes + b.Bytes}
		}
		merged = append(merged, sum)
	}
	return merged
}

// A demand asks all volumes to free the bins up to a time, which together hold about Bytes.
type demand struct {
	Until cluster.Time `json:"until"`
	Bytes uint64       `json:"bytes"`
}

// demandLife is how long a demand holds, and no other is made.
func (r *Returning) demandLife() time.Duration { return r.freeDelay + returnMargin }

// demandBins demands the oldest bins of the cluster that hold what a writer lacks and a margin, and reports whether it
// has done so. Bins can free less than they hold, for example because of snapshots, so a demand that follows another at once is twice as large.
func (r *Returning) demandBins(lack, margin uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	age := time.Since(r.demanded)
	if age < r.demandLife() || len(r.bins) == 0 {
		return false
	}
	d := demand{Bytes: lack + max(margin, r.segment)}
	if age < r.demandLife()+returnMargin {
		d.Bytes = max(d.Bytes, min(2*r.demand.Bytes, plenty))
	}
	for i, sum := 0, uint64(0); i < len(r.bins) && sum < d.Bytes; i++ {
		d.Until, sum = r.bins[i].Removed, sum+r.bins[i].Bytes
	}
	r.adopt(d)
	r.unsent = true
	return true
}

// adopt makes d hold on this node. Writers wait anew for further bins, so that none gets ENOSPC while
// the trash can yield. The caller holds mu.
func (r *Returning) adopt(d demand) {
	if time.Since(r.demanded) < r.demandLife() && d.Until <= r.demand.Until {
		return
	}
	if d.Until != r.demand.Until {
		r.waits.restart()
	}
	r.demand, r.demanded = d, time.Now()
}

// Demanded returns the first of a volume's bins, which are ordered by age, as far as a writer on any node waits for their space.
func (r *Returning) Demanded(v *member.Volume, bins []volume.Removal) []volume.Removal {
	r.mu.Lock()
	until, holds := r.demand.Until, time.Since(r.demanded) < r.demandLife()
	r.mu.Unlock()
	if !holds || !r.path.Space.mayRelieve(v.View()) {
		return nil
	}
	if i := slices.IndexFunc(bins, func(b volume.Removal) bool { return b.Removed > until }); i >= 0 {
		return bins[:i]
	}
	return bins
}
