package cacheindex

// A filter is a Bloom filter of fingerprints. The zero value is empty and full.
type filter struct {
	words []uint64
	free  int // fingerprints that it can still take
}

func newFilter(capacity int) filter { return filter{make([]uint64, capacity/8+1), capacity} }

func (f *filter) bits(h uint64) (word *uint64, mask uint64) {
	h = (h ^ h>>32) * 0xbf58476d1ce4e5b9
	h ^= h >> 32
	return &f.words[(h>>18)%uint64(len(f.words))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

func (f *filter) add(h uint64) {
	if word, mask := f.bits(h); *word&mask != mask {
		*word |= mask
		f.free--
	}
}

func (f *filter) contains(h uint64) bool {
	if f.words == nil {
		return false
	}
	word, mask := f.bits(h)
	return *word&mask == mask
}
