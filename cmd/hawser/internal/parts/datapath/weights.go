package datapath

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// maxWeightAge is how long the weights of bins are used after they were due to be renewed.
const maxWeightAge = time.Minute

type binID struct {
	volume cluster.VolumeID
	ino    cluster.Ino
}

// binWeights has the space that bins would return. It is not stored, because snapshots, clones,
// conversions and repairs change it.
type binWeights map[binID]storeBytes

// A weighing is the result of weighBins.
type weighing struct {
	weights binWeights
	due     time.Time // when it should be repeated
}

// weighBins weighs the bins of the volumes that this node leads. That takes at most a tenth of the time.
func (r *Returning) weighBins() *weighing {
	if last := r.weighed.Load(); last != nil && time.Now().Before(last.due) {
		return last
	}
	began, w := time.Now(), &weighing{weights: binWeights{}}
	for _, v := range r.ledVolumes() {
		ctx, release := v.While(r.open)
		for _, bin := range r.path.YieldingBins(v) {
			view := v.View()
			scale := view.NewScale()
			unit := view.WholeUnit(ctx, bin.Ino, func(_ string, a *cluster.Attr) { scale.AddName(ctx, a) })
			if unit.TooLarge { // too deep for the walk
				size, _ := view.RemovalSize(bin.Ino)
				scale.Bytes = onAllMembers(view, size.Bytes)
			}
			w.weights[binID{v.Info.ID, bin.Ino}] = scale.Bytes
		}
		release()
	}
	w.due = time.Now().Add(10 * time.Since(began))
	r.weighed.Store(w)
	return w
}

// recentWeights returns the weights of the bins. It may lack any of them, if they take long to weigh.
func (r *Returning) recentWeights() binWeights {
	ctx, cancel := context.WithTimeout(r.open, samplingTime)
	defer cancel()
	_, _ = r.weighings.next(ctx) // it runs even if ctx ends
	if w := r.weighed.Load(); w != nil && time.Since(w.due) < maxWeightAge {
		return w.weights
	}
	return nil
}
