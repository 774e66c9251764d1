package placement

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// The number of a store's sets follows its size only roughly, and writers prefer their own node. To
// make the stores fill evenly all the same, a put compares its set with a few others, and takes one
// that is clearly emptier. A new disk thus gets a bounded multiple of its share, and a cluster that
// is even keeps its cycles and its local writes.
const (
	// alternatives is the number of sets with which a put compares its own.
	alternatives = 12
	// evenMargin is the difference between two stores' fills that is tolerated, in thousandths.
	evenMargin = 15
	// maxExtraLoad is how much busier an emptier set may be, in bytes, so that new disks do not
	// limit the cluster's throughput.
	maxExtraLoad = 2 * cluster.MaxBlob
	// usageAge is how long the usage in a put's reply is preferred to Status.Fill.
	usageAge = time.Second
)

// evenOut returns a healthy set that is as wide as chosen and clearly emptier, or else chosen.
func (w *put) evenOut(chosen SetInfo, sets []SetInfo) SetInfo {
	p := w.p
	if chosen.ID == w.opts.Near {
		return chosen
	}
	own, known := p.fillOf(&chosen)
	if !known || own.most <= evenMargin {
		return chosen
	}
	seed := w.opts.Cycle.slot() // the blobs of a stripe compare the same sets, and so stay together
	if w.opts.Cycle == (Stripe{}) {
		seed = uint64(p.cfg.Rand(1 << 30))
	}
	best, least, maxLoad := chosen, own.sum-evenMargin/2, p.loadOf(&chosen)+maxExtraLoad
	// Most sets can be reduced ones, so it takes more draws to find the alternatives.
	for draw, left := 0, alternatives; draw < 4*alternatives && left > 0; draw++ {
		seed = Stripe{Of: seed}.slot()
		s := &sets[seed%uint64(len(sets))]
		if len(s.Members) != len(chosen.Members) || slices.Contains(w.tried, s.ID) {
			continue
		}
		left--
		fill, known := p.fillOf(s)
		emptier := known && fill.sum < least && own.most-fill.least > evenMargin
		if !emptier || p.loadOf(s) > maxLoad {
			continue
		}
		if r, usable := p.rank(s, w.opts.Upkeep); usable && !r.suspect() {
			best, least = *s, fill.sum
		}
	}
	return best
}

// A setFill describes the fills of a set's members, in thousandths.
type setFill struct{ sum, least, most int }

// fillOf returns the fill of a set, and whether it is known.
func (p *Placement) fillOf(s *SetInfo) (setFill, bool) {
	f := setFill{least: 1000}
	for _, id := range s.Members {
		status := p.cfg.Monitor.Status(id)
		if !status.Measured {
			return f, false
		}
		fill := status.Fill
		if st := p.stores.get(id); st.measured.within(usageAge) {
			fill = 1000 - int(st.free.Load())
		}
		f = setFill{sum: f.sum + fill, least: min(f.least, fill), most: max(f.most, fill)}
	}
	return f, true
}
