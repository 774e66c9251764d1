package stall

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"
)

func TestDetector(t *testing.T) {
	const second = uint64(time.Second / Interval)
	failing := func(fails bool) []Sample {
		if fails {
			return []Sample{{Err: syscall.EIO}}
		}
		return []Sample{{}}
	}
	for _, c := range []struct {
		name    string
		samples func(tick uint64) []Sample
		changes []uint64 // seconds at which a fault begins or clears
		fault   error
	}{
		{"idle", func(uint64) []Sample { return []Sample{{}} }, nil, nil},
		{"slow", func(i uint64) []Sample { return []Sample{{Pending: true, Progress: i / (4 * second)}} }, nil, nil},
		{"one write starved by others", func(i uint64) []Sample {
			return []Sample{{Pending: true, Progress: i / (15 * second)}, {Name: "log", Progress: i}}
		}, nil, nil},
		{"isolated errors", func(i uint64) []Sample { return failing(i%(10*second) < second) }, nil, nil},
		{"errors", func(i uint64) []Sample { return failing(i <= 10*second) }, []uint64{1, 12}, syscall.EIO},
		{"disk hangs", func(i uint64) []Sample { return []Sample{{Pending: i <= 30*second}} }, []uint64{5, 32}, ErrStalled},
		{"one file hangs", func(i uint64) []Sample {
			return []Sample{{Progress: i}, {Name: "log", Pending: true}}
		}, []uint64{20}, ErrStalled},
		{"relapses stop flapping", func(i uint64) []Sample {
			return failing(i%(10*second) <= 3*second)
		}, []uint64{1, 5, 11, 17, 21}, syscall.EIO},
		{"old faults are forgotten", func(i uint64) []Sample {
			return failing(i%(400*second) <= 3*second)
		}, []uint64{1, 5, 401, 405}, syscall.EIO},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Detector{Timeout: 5 * time.Second}
			var changes []uint64
			for i := uint64(1); i < 600*second; i++ {
				err := d.Observe(c.samples(i))
				if err != nil && !errors.Is(err, c.fault) {
					t.Fatalf("second %d: got %v, want %v", i/second, err, c.fault)
				}
				if faulty := len(changes)%2 == 1; faulty != (err != nil) {
					changes = append(changes, i/second)
				}
			}
			if !slices.Equal(changes, c.changes) {
				t.Errorf("got changes at %v, want %v", changes, c.changes)
			}
		})
	}
}
