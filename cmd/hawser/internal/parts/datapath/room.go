package datapath

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A bin is freed before it is due only for a shortage that remains once all space that is on its way has
// returned, and only if the shortage would not end without that bin. The space of a bin is on its way from the
// moment at which it yields, so no further bin yields for the same shortage, however long the space takes.

const (
	// Space is scarce while clients can fill less than one part in scarceShare.
	scarceShare = 20
	// maxOfferSizes bounds the product of a volume's offers and its stores. Beyond it, a rule's neighboring bins yield together.
	maxOfferSizes = 16384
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
	if err != nil || settings.DeletionsPaused() || mirror || v.Record().State != registry.VolumeLive {
		return nil
	}
	return slices.DeleteFunc(view.Removals(), func(r volume.Removal) bool { return !view.IsBin(&r) })
}

// Yield begins to free a bin before it is due.
func (p *Path) Yield(ctx context.Context, v *member.Volume, bin *volume.Removal) error {
	err := v.Commit(ctx, volume.FreeRemoval{Ino: bin.Ino, Early: true})
	if err == nil {
		p.log.Warn("gave up the undo of automatic deletions, because space is short", "path", "/"+v.Name()+bin.Path)
	}
	return err
}

// An offer describes bins of one volume that can yield.
type offer struct {
	Volume  cluster.VolumeID `json:"volume"`
	Bins    []cluster.Ino    `json:"bins"`
	Removed cluster.Time     `json:"removed"` // of the newest
	Bytes   storeBytes       `json:"bytes"`   // that they would return
}

// offersOf describes weighed bins, which are ordered by age and are on a number of stores.
func offersOf(id cluster.VolumeID, bins []volume.Removal, weights binWeights, stores int) (offers []offer) {
	slices.SortStableFunc(bins, func(a, b volume.Removal) int { return cmp.Compare(a.Path, b.Path) })
	for chunk := range slices.Chunk(bins, len(bins)*max(stores, 64)/maxOfferSizes+1) {
		o := offer{Volume: id, Bytes: storeBytes{}}
		for _, bin := range chunk {
			o.Bins, o.Removed = append(o.Bins, bin.Ino), max(o.Removed, bin.Removed)
			o.Bytes.addAll(weights[binID{id, bin.Ino}])
		}
		offers = append(offers, o)
	}
	return offers
}

// A demand names the bins that are to yield, by volume.
type demand map[cluster.VolumeID][]cluster.Ino

// A shortage is a lack of space for one class.
type shortage struct {
	volume cluster.VolumeID
	class  cluster.Class
	ends   func(forecast) bool
	// ample is the available space at which the bins should leave the class, as far as they can. Without it, a
	// writer would wait for Config.FreeDelay after each segment.
	ample uint64
}

// choose returns the bins that must yield to end a shortage. It spares each bin without which the
// shortage ends, and begins with the newest. rooms includes the space that is on its way.
func (r *Returning) choose(s shortage, rooms map[cluster.StoreID]segment.Room, offers []offer) demand {
	freed := storeBytes{}
	after := func(id cluster.StoreID) segment.Usage {
		return segment.Usage{Capacity: rooms[id].Capacity, Free: rooms[id].FreeAfter(freed[id])}
	}
	if s.ends(after) {
		return nil
	}
	for _, o := range offers {
		freed.addAll(o.Bytes)
	}
	if !s.ends(after) {
		return nil
	}
	d, ample := demand{}, min(s.ample, r.available(after, s.volume, s.class))
	for _, o := range slices.Backward(offers) {
		for id, n := range o.Bytes {
			freed[id] -= n
		}
		if !s.ends(after) || r.available(after, s.volume, s.class) < ample {
			freed.addAll(o.Bytes)
			d[o.Volume] = append(d[o.Volume], o.Bins...)
		}
	}
	return d
}

// relieve demands the bins of the cluster that must yield to end a shortage, by the last surveys. It
// does nothing while another call runs, because a shortage that remains is found again.
func (r *Returning) relieve(ctx context.Context, s shortage) {
	if !r.relieving.TryLock() {
		return
	}
	defer r.relieving.Unlock()
	if offers := r.offers.Load(); offers != nil {
		if d := r.choose(s, r.expectedRooms(), *offers); len(d) > 0 {
			r.unsent.Store(&d)
			_, _ = r.surveys.next(ctx) // it runs even if ctx ends
		}
	}
}

// RelieveScarcity lets bins yield if the space that clients can fill in one of a volume's classes is
// below a twentieth, so that writers need not wait later.
func (r *Returning) RelieveScarcity(ctx context.Context, v *member.Volume) {
	judged := map[cluster.Class]bool{}
	for _, set := range v.View().OpenSets() {
		class := cluster.Class{Copies: set.Copies, Code: set.Code, Disk: set.Disk}
		total, _, avail := r.path.Space.Fit(v.Info.ID, class)
		if judged[class] || avail >= total/scarceShare {
			continue
		}
		judged[class] = true
		if r.takeSurveyTurn() {
			_, _ = r.surveys.next(ctx) // without it, the earlier surveys decide
		}
		ends := func(f forecast) bool { return r.available(f, v.Info.ID, class) >= total/scarceShare }
		r.relieve(ctx, shortage{volume: v.Info.ID, class: class, ends: ends})
	}
}

// obey lets the demanded bins yield in the volumes that this node leads. A bin that fails to is demanded again.
// Writers wait again, so that none gets ENOSPC while the trash can yield.
func (r *Returning) obey(ctx context.Context, d demand) {
	for id, demanded := range d {
		r.waits.restart()
		v, err := r.path.member.Volume(id)
		if err != nil || !v.Group.IsLeader() {
			continue
		}
		for _, bin := range r.path.YieldingBins(v) {
			if !bin.Freeing && slices.Contains(demanded, bin.Ino) && r.path.Yield(ctx, v, &bin) != nil {
				break
			}
		}
	}
}
