package diskwatch

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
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

func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Probe
		sizes, results := make(chan int), make(chan error)
		go p.Run(t.Context(), func(size int) error { sizes <- size; return <-results })
		for i, step := range []struct {
			size         int
			result, want error
		}{
			{probeBytes, syscall.EMFILE, nil},
			{probeBytes, syscall.EDQUOT, syscall.EDQUOT},
			{recoveryBytes, nil, nil},
			{probeBytes, nil, nil},
		} {
			if size := <-sizes; size != step.size || !p.Sample().Pending {
				t.Errorf("step %d: got %d bytes and %+v, want %d bytes pending", i, size, p.Sample(), step.size)
			}
			results <- step.result
			synctest.Wait()
			if got, want := p.Sample(), (Sample{Progress: uint64(i + 1), Err: step.want}); got != want {
				t.Errorf("step %d: got %+v, want %+v", i, got, want)
			}
		}
	})
}

func TestWrite(t *testing.T) {
	dir := t.TempDir()
	if err := Write(dir, probeBytes); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got %v, %v, want an empty directory", left, err)
	}
	if err := Write(filepath.Join(dir, "missing"), probeBytes); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want ENOENT", err)
	}
}
