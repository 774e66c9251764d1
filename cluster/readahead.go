package cluster

import "fmt"

// A ReadAhead says how much of a file front-ends load before clients ask for it.
// Its numbers are stored.
type ReadAhead uint8

// The values after NoReadAhead are fixed windows of 1 MiB, 2 MiB and so on, to 64 MiB.
const (
	AdaptiveReadAhead ReadAhead = 0 // follow the access pattern
	NoReadAhead       ReadAhead = 1 // load only what is read

	maxReadAhead ReadAhead = 8
)

// Valid reports whether r is a known setting.
func (r ReadAhead) Valid() bool { return r <= maxReadAhead }

// Bytes returns the size of a fixed window, or 0 if r is not one.
func (r ReadAhead) Bytes() uint64 {
	if r <= NoReadAhead {
		return 0
	}
	return 1 << (18 + r)
}

// String returns "adaptive", "none", or the window as in "8MiB".
func (r ReadAhead) String() string {
	switch {
	case !r.Valid():
		return "unknown"
	case r == AdaptiveReadAhead:
		return "adaptive"
	case r == NoReadAhead:
		return "none"
	}
	return fmt.Sprintf("%dMiB", r.Bytes()>>20)
}

// ParseReadAhead parses the result of String. It fails with EINVAL.
func ParseReadAhead(s string) (ReadAhead, error) {
	for r := AdaptiveReadAhead; r.Valid(); r++ {
		if s == r.String() {
			return r, nil
		}
	}
	return 0, EINVAL.Errorf("readahead is %q: it must be adaptive, none, or a power of two from 1MiB to 64MiB", s)
}
