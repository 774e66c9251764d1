package cacheindex

import "github.com/hawserfs/hawser/internal/twogen"

// uses holds Index.clock at a range's latest access, and at its last access before it
// was loaded again. Zero means never.
type uses struct{ last, before uint64 }

// history remembers the uses of ranges that are not cached, in two generations.
type history struct {
	recent twogen.Map[uint64, uses]
	// The filters reach further back, so that a dataset many times the size of the cache
	// does not look like an endless scan.
	youngSeen, oldSeen filter
}

// fingerprint identifies a range by its start. A collision only affects admission.
func fingerprint(r Range) uint64 {
	return uint64(r.Blob)*0x9e3779b97f4a7c15 + uint64(r.Group)<<32 + uint64(r.Off)
}

// put remembers r. A generation holds two ranges per cached entry, and its filter 16.
func (h *history) put(r Range, u uses, cached int) {
	if h.youngSeen.free == 0 {
		h.youngSeen, h.oldSeen = newFilter(16*max(cached, 32)), h.youngSeen
	}
	f := fingerprint(r)
	h.recent.PutBounded(f, u, max(2*cached, 64))
	h.youngSeen.add(f)
}

// take returns the uses of r and forgets them. They are zero if r was seen long ago.
func (h *history) take(r Range) (_ uses, seen bool) {
	f := fingerprint(r)
	u, ok := h.recent.Get(f)
	h.recent.Delete(f)
	return u, ok || h.youngSeen.contains(f) || h.oldSeen.contains(f)
}
