package nfs3

import "math"

// The file system's cookies are 63-bit hashes, but 32-bit programs keep a directory
// position in a signed long. So cookies are scaled down to 31 bits, in order. Where that
// makes entries collide, the earlier ones move down to the next free values.
//
// An entry's cookie thus depends only on the entries just after it. It is unique and equal
// on all nodes, and removing entries that were already listed disturbs no listing.
const (
	cookieDot    = 1
	cookieDotDot = 2
	maxCookie    = math.MaxInt32

	// maxShift is more than any entry moves in a directory of some hundred million entries.
	maxShift = 16
	// maxRun bounds the entries that are buffered to resolve collisions.
	maxRun = 256

	unscaled    = 1 << 24 // smaller cookies are counters, as in the list of volumes
	firstScaled = unscaled + maxRun
	scale       = 1<<32 + 1<<26
)

// narrow scales down a cookie of the file system.
func narrow(cookie uint64) uint64 {
	if cookie < unscaled {
		return cookie
	}
	return firstScaled + (cookie-unscaled)/scale
}

// widen returns the file system's cookie after which all entries above cookie are found.
func widen(cookie uint64) uint64 {
	switch {
	case cookie <= cookieDotDot:
		return 0
	case cookie < firstScaled:
		return min(cookie, unscaled-1)
	}
	return min(unscaled+(cookie-firstScaled+1)*scale-1, math.MaxInt64)
}

// A sequencer makes the narrowed cookies of a listing unique.
type sequencer struct {
	after uint64            // entries up to this cookie are dropped
	emit  func(*entry) bool // false ends the listing
	run   []entry           // close enough to displace each other
}

// add takes the next entry, and reports whether the listing continues.
func (s *sequencer) add(e entry) bool {
	if n := len(s.run); n == maxRun || n > 0 && e.cookie-s.run[n-1].cookie > maxShift {
		if !s.flush() {
			return false
		}
	}
	s.run = append(s.run, e)
	return true
}

// flush emits the buffered entries, and reports whether all were accepted.
func (s *sequencer) flush() bool {
	run := s.run
	s.run = run[:0]
	for i := len(run) - 2; i >= 0; i-- {
		run[i].cookie = min(run[i].cookie, run[i+1].cookie-1)
	}
	for i := range run {
		if run[i].cookie > s.after && !s.emit(&run[i]) {
			return false
		}
	}
	return true
}
