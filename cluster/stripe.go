package cluster

import "fmt"

// A StripeUnit is the number of consecutive bytes of a file that are placed on one replica set.
// Its numbers are stored and never change.
type StripeUnit uint8

// NoUnit leaves striping to the server, which keeps a copy on the writing node. The
// others are 1 MiB, 2 MiB and so on, to 16 MiB.
const (
	NoUnit StripeUnit = 0

	StripeUnits = 6 // the number of valid values
)

// Valid reports whether u is one of the stripe units.
func (u StripeUnit) Valid() bool { return u < StripeUnits }

// OrDefault returns u, or for NoUnit the 4 MiB by which large files are striped.
func (u StripeUnit) OrDefault() StripeUnit {
	const fourMiB = 3
	if u == NoUnit {
		return fourMiB
	}
	return u
}

// Bytes returns the length of a unit; 0 if there is none.
func (u StripeUnit) Bytes() uint64 {
	if u == NoUnit {
		return 0
	}
	return 1 << (19 + u)
}

// Blob returns the maximum length of a blob. No blob crosses a unit boundary.
func (u StripeUnit) Blob() int {
	if u == NoUnit {
		return MaxBlob
	}
	return int(min(MaxBlob, u.Bytes()))
}

// Cut returns how many of the n bytes at off fit in one blob.
func (u StripeUnit) Cut(off uint64, n int) int {
	n = min(n, MaxBlob)
	if u != NoUnit {
		n = int(min(uint64(n), u.Bytes()-off%u.Bytes()))
	}
	return n
}

// String returns "none", or the length as "1MiB".
func (u StripeUnit) String() string {
	switch {
	case !u.Valid():
		return "unknown"
	case u == NoUnit:
		return "none"
	}
	return fmt.Sprintf("%dMiB", u.Bytes()>>20)
}

// ParseStripeUnit parses the result of String. It fails with EINVAL.
func ParseStripeUnit(s string) (StripeUnit, error) {
	for u := NoUnit; u.Valid(); u++ {
		if s == u.String() {
			return u, nil
		}
	}
	return NoUnit, EINVAL.Errorf("unit is %q: it must be 1MiB, 2MiB, 4MiB, 8MiB, 16MiB or none", s)
}
