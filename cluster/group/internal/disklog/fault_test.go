package disklog

import (
	"errors"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A disk tracks which contents and names of a directory tree are durable.
type disk struct {
	t      *testing.T
	dir    string
	synced image
	linked map[string]bool
}

func newDisk(t *testing.T, dir string) *disk { return &disk{t, dir, image{}, map[string]bool{}} }

// observe records a call that succeeds.
func (d *disk) observe(c call) {
	if c.name != "sync" {
		return
	}
	target, err := filepath.Rel(d.dir, c.path)
	must(d.t, err)
	maps.DeleteFunc(d.linked, func(name string, _ bool) bool { return filepath.Dir(name) == target })
	for name, data := range readImage(d.t, d.dir) {
		if name == target {
			d.synced[name], d.synced[strings.TrimSuffix(name, ".tmp")] = data, data
		} else if filepath.Dir(name) == target {
			d.linked[name] = true
		}
	}
}

// crash returns the files after a power cut. survives decides on each sector and
// each name that is not durable.
func (d *disk) crash(survives func() bool) image {
	now, files := readImage(d.t, d.dir), image{}
	for name := range d.linked {
		files[name] = d.synced[name]
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if !d.linked[name] && !survives() {
			continue
		}
		data := slices.Clone(d.synced[name])
		for at := 0; at < len(now[name]); at += sector {
			if end := min(at+sector, len(now[name])); survives() {
				data = append(data, make([]byte, max(0, end-len(data)))...)
				copy(data[at:], now[name][at:end])
			}
		}
		files[name] = data
	}
	return files
}

// TestCrashAtEveryCall cuts the power before each system call of the script, with
// none, all or some of the unsynced sectors on disk.
func TestCrashAtEveryCall(t *testing.T) {
	forEachStore(t, func(t *testing.T, open opener) {
		d, scratch := newDisk(t, memoryDir(t)), memoryDir(t)
		rng := rand.New(rand.NewPCG(testtier.Seed(t), 0))
		var allowed atomic.Pointer[[]state]
		allowed.Store(&[]state{{}})
		calls := 0
		var err error
		intercept(t, func(c call) unix.Errno {
			calls++
			for i := range testtier.Pick(3, 12) {
				d.crash(func() bool { return i == 1 || i > 1 && rng.IntN(i) > 0 }).restore(t, scratch)
				if err := checkRestart(open, scratch, *allowed.Load()...); err != nil {
					t.Fatalf("crash %d before call %d %v: %v", i, calls, c, err)
				}
			}
			d.observe(c)
			return 0
		}, func() {
			var s store
			if s, err = open(d.dir); err != nil {
				return
			}
			var want state
			for _, st := range script {
				allowed.Store(&[]state{want, st.effect(want)})
				want, err = st.effect(want), errors.Join(err, st.run(s))
			}
			err = errors.Join(err, s.Close())
		})
		must(t, err)
		if calls < 2*len(script) {
			t.Fatalf("intercepted only %d calls", calls)
		}
	})
}

// TestErrorAtEveryCall fails each system call of the script in turn, alone or with
// the following ones. Retries must succeed without reopening, and be durable.
func TestErrorAtEveryCall(t *testing.T) {
	type fault struct {
		errno unix.Errno
		calls int
	}
	faults := testtier.Pick([]fault{{unix.EIO, 1}}, []fault{{unix.EIO, 1}, {unix.ENOSPC, 4}})
	forEachStore(t, func(t *testing.T, open opener) {
		dir := memoryDir(t)
		for n, st := range script {
			image{}.restore(t, dir)
			before := write(t, open, dir, script[:n]...)
			start, want := readImage(t, dir), st.effect(before)
			for _, f := range faults {
				for target, calls := 0, 1; target < calls; target++ {
					start.restore(t, dir)
					d := newDisk(t, dir)
					for name, data := range start {
						d.synced[name], d.linked[name] = data, true
					}
					s, err := open(dir)
					must(t, err)
					calls = 0
					intercept(t, func(c call) unix.Errno {
						if calls++; calls > target && calls <= target+f.calls {
							return f.errno
						}
						d.observe(c)
						return 0
					}, func() {
						for range f.calls + 1 {
							if err = st.run(s); err == nil {
								return
							}
						}
					})
					_, wrong := expect(s, want)
					err = errors.Join(err, wrong, s.Close())
					d.crash(func() bool { return false }).restore(t, dir)
					if err := errors.Join(err, checkRestart(open, dir, want)); err != nil {
						t.Fatalf("step %d, %v at call %d: %v", n, f.errno, target, err)
					}
				}
			}
		}
	})
}

// TestFailedWriteThenAnother: after a failed write Raft may append something else.
// Nothing of a failed append or rotation may appear later.
func TestFailedWriteThenAnother(t *testing.T) {
	forEachStore(t, func(t *testing.T, open opener) {
		dir := memoryDir(t)
		for _, last := range []uint64{1, 6} {
			for target, calls := 0, 1; target < calls; target++ {
				image{}.restore(t, dir)
				before := write(t, open, dir, appending(1, last, 1))
				s, err := open(dir)
				must(t, err)
				calls = 0
				intercept(t, func(call) unix.Errno {
					if calls++; calls == target+1 {
						return unix.EIO
					}
					return 0
				}, func() { err = appending(last+1, last+4, 1).run(s) })
				if err == nil {
					must(t, s.Close())
					continue
				}
				calls++ // the failure hid the later calls
				_, err = expect(s, before)
				other := appending(last+1, last+1, 2)
				if err := errors.Join(err, other.run(s), s.Close(), checkRestart(open, dir, other.effect(before))); err != nil {
					t.Fatalf("after entry %d, error at call %d: %v", last, target, err)
				}
			}
		}
	})
}

// TestZeroedSector zeroes each sector in turn. The log must be complete, or report
// the damage.
func TestZeroedSector(t *testing.T) {
	forEachStore(t, func(t *testing.T, open opener) {
		dir := memoryDir(t)
		steps := []step{settingTerm(1)}
		for i := range uint64(16) {
			steps = append(steps, appending(i+1, i+1, 1))
		}
		want := write(t, open, dir, steps...)
		good := readImage(t, dir)
		check := func() error {
			s, err := open(dir)
			if err != nil {
				return err
			}
			defer s.Close()
			if loss, err := ReadLoss(dir); loss != nil || err != nil {
				return err
			}
			_, err = expect(s, want)
			if _, bolt := s.(*Bolt); bolt && errors.Is(err, errWrongData) {
				return nil // package group checksums each command
			}
			return err
		}
		for name, data := range good {
			for at := 0; at < len(data); at += sector {
				bad := maps.Clone(good)
				bad[name] = slices.Clone(data)
				if clear(bad[name][at:min(at+sector, len(data))]); slices.Equal(bad[name], data) {
					continue
				}
				bad.restore(t, dir)
				if err := check(); err != nil && !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s at %d: %v", name, at, err)
				}
			}
		}
	})
}
