package datapath

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/segment"
)

// The delete queues record no sizes, so a volume's leader estimates its garbage when another node
// asks. Too high an estimate only delays an ENOSPC, but too low an estimate fails a write that
// would have fitted. Whatever cannot be measured within the limits below therefore counts as plenty.
//
// A write to full disks waits if deleted data of any volume is about to make room for it. That amount is an
// estimate, and a disk gains space in steps of store.segment_size, so a write may wait first and then fail. It
// gets ENOSPC once its file has waited for twice store.free_delay plus a minute without a successful write, once
// garbage collection is stuck for that long, and always if store.free_delay is over five minutes. The time during
// which removed files are held for the clients of a failed node does not count.
const (
	plenty = 1 << 50 // bytes, more than any disk holds

	maxQueued   = 16384 // entries of a volume's delete queues that one estimate reads
	maxUnlinked = 4096  // removed files that one estimate reads
	maxSamples  = 64    // queued blobs whose size one estimate asks for

	// samplingTime bounds the wait for the samples of all volumes.
	samplingTime = 500 * time.Millisecond
	// estimateAge is how long the estimate of an unchanged volume is used.
	estimateAge = 5 * time.Second
	// stuckAfter is how long a collector may delete nothing before overdue garbage stops counting.
	stuckAfter = time.Minute
)

// storeBytes is an amount of garbage for each store.
type storeBytes map[cluster.StoreID]uint64

func (b storeBytes) add(id cluster.StoreID, n uint64) { b[id] = min(b[id]+n, plenty) }

func (b storeBytes) addAll(other storeBytes) {
	for id, n := range other {
		b.add(id, n)
	}
}

// onAllMembers returns n bytes on each store of a volume, for data whose stores are unknown.
func onAllMembers(view volume.View, n uint64) storeBytes {
	b := storeBytes{}
	for _, set := range view.SetGroups() {
		for _, id := range set.Members {
			b[id] = n
		}
	}
	return b
}

// An estimate is the garbage of one volume.
type estimate struct {
	spaceReport        // without Stores
	freed       uint64 // names, of the bins that are being freed
	at          time.Time
	applied     uint64

	collected  uint64    // the result of Config.Collected
	progressed time.Time // when collected was last seen to change
}

// A queuedBlob is an entry of a delete queue.
type queuedBlob struct {
	set *volume.ReplicaSet
	id  cluster.BlobID
}

// ledVolumes returns the volumes that this node collects.
func (r *Returning) ledVolumes() (led []*member.Volume) {
	for _, v := range r.path.member.Volumes() {
		if v.Group.IsLeader() && !v.Held() {
			led = append(led, v)
		}
	}
	return led
}

// estimateGarbage returns a report without Stores.
func (r *Returning) estimateGarbage() spaceReport {
	weights := r.recentWeights()
	ctx, cancel := context.WithTimeout(context.Background(), samplingTime)
	defer cancel()
	sum, estimates := spaceReport{Garbage: storeBytes{}, Coming: storeBytes{}}, map[cluster.VolumeID]estimate{}
	for _, v := range r.ledVolumes() {
		e := r.updateEstimate(ctx, v, r.estimates[v.Info.ID], weights)
		estimates[v.Info.ID] = e
		sum.Held, sum.Offers = sum.Held || e.Held, append(sum.Offers, e.Offers...)
		sum.Garbage.addAll(e.Garbage)
		sum.Coming.addAll(e.Coming)
		for _, id := range r.behind(v.Info.ID) {
			sum.Garbage.add(id, plenty)
			sum.Coming.add(id, plenty)
		}
	}
	r.estimates = estimates
	return sum
}

func (r *Returning) updateEstimate(ctx context.Context, v *member.Volume, e estimate, weights binWeights) estimate {
	applied := v.Group.Applied()
	if applied == e.applied && time.Since(e.at) < estimateAge {
		return e
	}
	e.at, e.applied = time.Now(), applied
	if n := r.collected(v.Info.ID); n != e.collected {
		e.collected, e.progressed = n, e.at
	}
	var oldest cluster.Time
	if time.Since(e.progressed) > stuckAfter {
		oldest = v.Now() - cluster.Time(r.waits.limit)
	}
	// Data moves from the bins to the removed files, and from those to the queues, so this order misses nothing.
	view := v.View()
	e.spaceReport = spaceReport{Garbage: storeBytes{}, Coming: storeBytes{}}
	e.addBins(v.Info.ID, view, r.path.YieldingBins(v), weights)
	scale := view.NewScale()
	unreaped := unreapedBytes(ctx, view, scale)
	e.Held = e.Held || unreaped > 0 && v.Now() < view.HoldEnds()
	if unreaped == plenty || ctx.Err() != nil {
		e.Coming.addAll(onAllMembers(view, unreaped))
	}
	if view.HasTruncated() {
		unreaped = plenty
	}
	e.Garbage.addAll(onAllMembers(view, unreaped+unencodedBytes(view, oldest, scale)))
	e.Coming.addAll(scale.Bytes)
	queued := r.queuedBytes(ctx, v, oldest)
	e.Garbage.addAll(queued)
	if oldest != 0 { // bins would free nothing while the collector is stuck
		queued = r.queuedBytes(ctx, v, 0)
	}
	e.Coming.addAll(queued)
	return e
}

// addBins adds a volume's bins. A bin that is yet to be weighed counts as coming, so that no newer one yields before it.
func (e *estimate) addBins(id cluster.VolumeID, view volume.View, bins []volume.Removal, weights binWeights) {
	var offered []volume.Removal
	var freed uint64
	for _, bin := range bins {
		weight, weighed := weights[binID{id, bin.Ino}]
		if !weighed {
			size, _ := view.RemovalSize(bin.Ino)
			weight = onAllMembers(view, size.Bytes)
		}
		e.Garbage.addAll(weight)
		if weighed && !bin.Freeing {
			offered = append(offered, bin)
		} else {
			e.Coming.addAll(weight)
		}
		freed += bin.Freed.Inodes
	}
	e.Offers, e.Held, e.freed = offersOf(id, offered, weights, len(e.Garbage)), freed != e.freed, freed
}

// unreapedBytes returns the most data that is about to enter the delete queues, or will when a hold ends.
// Unless that is plenty, it also puts the data on a scale.
func unreapedBytes(ctx context.Context, view volume.View, scale *volume.Scale) (n uint64) {
	if len(view.DeletingSnapshots()) > 0 {
		return plenty
	}
	seen := 0
	view.Unlinked(func(u volume.Unlinked) bool {
		if u.Ready || !isOpen(view, u.Ino) {
			a, _ := view.Inode(u.Ino)
			n = min(n+a.Used, plenty)
			scale.AddName(ctx, &a)
		}
		seen++
		return seen < maxUnlinked
	})
	if seen == maxUnlinked && n > 0 {
		return plenty
	}
	return n
}

// unencodedBytes returns the most data that encoding is about to put into the delete queues, which it does at
// once on filling disks, and puts it on a scale. It counts the blobs that have waited since the time oldest or later.
func unencodedBytes(view volume.View, oldest cluster.Time, scale *volume.Scale) (n uint64) {
	seen := 0
	view.ToCode(0, func(x volume.ToCode) bool {
		if x.Since >= oldest {
			n += cluster.MaxBlob
			b, _ := view.Blob(x.Blob)
			scale.AddBlob(&b, b.Len)
		}
		seen++
		return seen < maxQueued
	})
	return n
}

// queuedBytes returns the data that has entered a volume's delete queues at the time oldest or later.
func (r *Returning) queuedBytes(ctx context.Context, v *member.Volume, oldest cluster.Time) storeBytes {
	view := v.View()
	queued, complete := listQueued(view, view.SetsWithGarbage(), oldest)
	if !complete {
		return onAllMembers(view, plenty)
	}
	return weigh(queued, func(b queuedBlob) uint64 { return r.storedSize(ctx, v.Info.ID, b) })
}

// isOpen reports whether a removed file has a recorded open, or a client has renamed it aside.
func isOpen(view volume.View, ino cluster.Ino) (open bool) {
	open = len(view.Asides(ino)) > 0
	view.States(ino, func(*volume.State) bool {
		open = true
		return false
	})
	return open
}

// listQueued returns the blobs that were queued at the time oldest or later. complete is false if
// there are such blobs, and the queues are too long to be read.
func listQueued(view volume.View, sets []volume.ReplicaSet, oldest cluster.Time) (queued []queuedBlob, complete bool) {
	seen := 0
	for i := 0; i < len(sets) && seen < maxQueued; i++ {
		view.Garbage(sets[i].ID, 0, func(g volume.Garbage) bool {
			if g.Time >= oldest {
				queued = append(queued, queuedBlob{set: &sets[i], id: g.Blob})
			}
			seen++
			return seen < maxQueued
		})
	}
	return queued, seen < maxQueued || len(queued) == 0
}

// weigh adds up the blobs on each store. It calls size for at most maxSamples of them, and takes
// each other blob to be as large as the largest sample.
func weigh(queued []queuedBlob, size func(queuedBlob) uint64) storeBytes {
	stride := (len(queued) + maxSamples - 1) / maxSamples
	var samples []uint64
	var largest uint64
	for i := 0; i < len(queued); i += stride {
		n := size(queued[i])
		samples = append(samples, n)
		largest = max(largest, n)
	}
	sum := storeBytes{}
	for i, b := range queued {
		n := largest
		if i%stride == 0 {
			n = samples[i/stride]
		}
		for _, id := range b.set.Members {
			sum.add(id, n)
		}
	}
	return sum
}

// storedSize returns about how many bytes a blob takes on each member of its set.
func (r *Returning) storedSize(ctx context.Context, g cluster.GroupID, b queuedBlob) uint64 {
	const overhead = 2 * segment.Align // a record's head and padding
	for i, id := range b.set.Members {
		addr, up := r.path.Addr(id)
		if !up {
			continue
		}
		key := cluster.BlobKey{Group: g, Blob: b.id}
		if !b.set.Code.IsZero() {
			key.Shard = uint8(i + 1)
		}
		info, err := r.path.Client.Stat(ctx, addr, id, key)
		if err == nil {
			return uint64(info.Len) + overhead
		}
		if !errors.Is(err, cluster.ENOBLOB) {
			return cluster.MaxBlob
		}
	}
	return 0 // the stores have deleted the blob, and count its space themselves
}
