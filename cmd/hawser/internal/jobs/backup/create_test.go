package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// Jobs are killed at random commands while files change, layers merge and backups expire.
func TestRandomHistory(t *testing.T) {
	s := newSource(t)
	s.populate()
	trees := []string{"", s.backUp()}
	follower, seen := s.mirror(Options{Follow: true}), ""
	for n := uint64(2); n < testtier.Pick[uint64](3, 40); n++ {
		s.mutate(s.rng.IntN(25))
		s.request(map[bool]Trigger{false: Now, true: NowFull}[n%29 == 0])
		for killed := true; killed; {
			kill := after(2 + s.rng.IntN(4))
			killed = s.runUntil(TypeBackup, func(b fsm.Body) bool {
				if b.Kind() == volume.KindCreateSnapshot {
					trees = append(trees[:n], s.tree())
				}
				return kill(b)
			})
			s.mutate(1)
			must(0, s.maintain(TypePrune, keep(3)))
		}
		s.sweep()
		must(0, s.maintain(TypeVerify, Options{}))
		oldest := max(n, 3) - 2
		s.restored(oldest).wantTree(trees[oldest])
		for (n < 4 || s.rng.IntN(4) > 0) && !follower.reached(n) {
			kill := after(2 + s.rng.IntN(8))
			follower.runUntil(TypeRestore, func(b fsm.Body) bool { return kill(b) || follower.reached(n) })
			if m, _ := follower.View().Mirror(); m.Complete() {
				seen = trees[m.At.Number]
				follower.wantTree(seen)
				_, _ = follower.CreateSnapshot(t.Context(), fmt.Sprint(n/10)) // it may exist
			}
		}
	}
	if n := len(s.View().Snapshots()); n != 1 || seen == "" {
		t.Errorf("%d snapshots remain, want 1; the follower has seen %q", n, seen)
	}
}

func (s *site) sweep() {
	for steps := s.View().SnapshotSteps(); len(steps) > 0; steps = s.View().SnapshotSteps() {
		s.do(steps[0])
	}
}

func TestOnePercentChangeSendsUnderTwoPercent(t *testing.T) {
	testtier.FullOnly(t)
	const large = 64 << 20
	for _, c := range []struct {
		name              string
		files, size, unit int
		replace           bool
	}{
		{"4 KiB files rewritten", 2000, 4096, 4096, false},
		{"4 KiB files replaced", 2000, 4096, 4096, true},
		{"scattered blocks", 1, large, 4096, false},
		{"one range", 1, large, large / 100, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSource(t).withoutCheckpoints()
			var inos []cluster.Ino
			for i := range c.files {
				inos = append(inos, s.file(fmt.Sprint("sample-", i), c.size))
			}
			s.backUp()
			if n := len(s.store.Keys()); n > 16 {
				t.Errorf("the full backup has %d objects", n)
			}
			total := c.files * c.size
			percents := []float64{float64(s.store.BytesPut()) * 100 / float64(total)}
			for round := range 8 {
				for _, i := range s.rng.Perm(total / c.unit)[:total/c.unit/100] {
					if name := fmt.Sprint("sample-", i); c.replace {
						s.do(volume.Remove{Dir: root, Name: name})
						s.file(name, c.size)
					} else {
						s.do(s.write(inos[i*c.unit/c.size], uint64(i*c.unit%c.size), c.unit))
					}
				}
				before := s.store.BytesPut()
				s.request(Now)
				s.finish(TypeBackup)
				percent := float64(s.store.BytesPut()-before) * 100 / float64(total)
				if percents = append(percents, percent); percent >= 2 {
					t.Errorf("round %d sent %.2f %%", round, percent)
				}
			}
			t.Logf("percent of the data sent by each backup: %.2f", percents)
			s.restored(0).wantTree(s.tree())
		})
	}
}

func TestRewrittenButEqualDataIsNotSent(t *testing.T) {
	s := newSource(t)
	ino := s.file("f", 10*blockSize)
	s.backUp()
	s.do(s.writeBytes(ino, 0, append([]byte("new"), s.blobs[1][3:]...)))
	if s.backUp(); s.status(TypeBackup).Bytes != blockSize {
		t.Errorf("got %+v, want one block", s.status(TypeBackup))
	}
}

func TestFailureOfEachRequest(t *testing.T) {
	testtier.FullOnly(t)
	for _, fault := range []error{objstore.ErrUnavailable, objtest.ErrLostReply} {
		for n, failed := int32(1), true; failed; n++ {
			s := newSource(t)
			s.backUp()
			s.file("f", 100<<10)
			must(s.Stores.Create(t.Context(), s, s.location, Now, func(o *Options) { o.Keep = 1 }))
			d := s.mirror(Options{})
			var count atomic.Int32
			s.store.SetFault(func(objtest.Request) error { return map[bool]error{true: fault}[count.Add(1) == n] })
			if s.attempt(t.Context(), TypeBackup) != nil {
				wantError(t, fmt.Errorf("%s", durable.Problems("main", s.View(), nil)), "object storage unavailable")
				s.finish(TypeBackup)
			}
			if d.attempt(t.Context(), TypeRestore) != nil {
				d.finish(TypeRestore)
			}
			d.wantTree(s.tree())
			failed = count.Load() >= n
		}
	}
}

func TestSnapshotDeletedDuringBackup(t *testing.T) {
	s := newSource(t)
	s.tuning.batch = 1
	ino := s.file("f", 10)
	s.request(Now)
	fourth := after(4)
	s.applied = func(b fsm.Body) {
		if fourth(b) {
			s.do(s.write(ino, 0, 10))
			s.do(volume.DeleteSnapshot{ID: 1})
			s.sweep()
		}
	}
	wantError(t, s.attempt(t.Context(), TypeBackup), "was deleted")
	s.finish(TypeBackup)
	s.restored(1).wantTree(s.tree())
}

// TestStaleCopyLacksSettings interrupts a backup that has stored only its settings. It must not go on in a copy of the
// directory that lacks them.
func TestStaleCopyLacksSettings(t *testing.T) {
	s, dir := newSource(t).withoutCheckpoints(), t.TempDir()
	path := filepath.Join(dir, "main")
	s.Stores.Directories, s.location = []string{dir}, Location{Name: path, Path: path}
	s.request(Now)
	must(0, os.CopyFS(dir+"/stale", os.DirFS(path)))
	s.storeOnlySettings()
	must(0, os.Rename(path, dir+"/real"))
	must(0, os.Rename(dir+"/stale", path))
	wantError(t, s.attempt(t.Context(), TypeBackup), "same shared file system")
}

func TestDirectoryGuards(t *testing.T) {
	s, dir := newSource(t).withoutCheckpoints(), t.TempDir()
	path := filepath.Join(dir, "allowed", "main")
	must(0, os.Mkdir(filepath.Dir(path), 0o700))
	s.Stores.Directories, s.location = []string{filepath.Dir(path)}, Location{Name: path, Path: path}
	for _, outside := range []string{dir, dir + "/allowed2", dir + "/allowed/../x"} {
		_, err := s.Stores.Create(t.Context(), s, Location{Path: outside}, Now, func(*Options) {})
		wantError(t, err, "backup.directories")
	}
	s.file("f", 10)
	s.request(Now)
	must(0, os.CopyFS(dir+"/stale", os.DirFS(path)))
	s.runUntil(TypeBackup, after(5)) // all but the manifest is written
	must(0, os.Rename(path, dir+"/real"))
	wantError(t, s.attempt(t.Context(), TypeBackup), "same shared file system")
	_, err := s.Stores.Create(t.Context(), s, s.location, Now, func(*Options) {})
	wantError(t, err, "--full")
	must(0, os.Rename(dir+"/stale", path)) // fails if anything was created
	wantError(t, s.attempt(t.Context(), TypeBackup), "same shared file system")
	must(0, errors.Join(os.Rename(path, dir+"/stale"), os.Rename(dir+"/real", path)))
	s.finish(TypeBackup)
	d := s.restored(0)
	d.wantTree(s.tree())
	_, err = d.Stores.Create(t.Context(), d, s.location, NowFull, func(*Options) {})
	wantError(t, err, "another volume")

	must(0, errors.Join(os.Rename(path, dir+"/real"), os.Rename(dir+"/stale", path)))
	s.request(Now)
	wantError(t, s.attempt(t.Context(), TypeBackup), "does not find backup 1")
}

func TestRateLimit(t *testing.T) {
	s := newSource(t)
	synctest.Test(t, func(t *testing.T) {
		b := must(s.Stores.bucket(s.location, 1000))
		start := time.Now()
		for range 3 {
			must(0, b.put(t.Context(), "paced", make([]byte, 5000)))
		}
		if took := time.Since(start).Round(time.Second); took != 10*time.Second {
			t.Errorf("three puts took %v, want 10s", took)
		}
	})
}

func TestScheduleLagAndCancel(t *testing.T) {
	s := newSource(t)
	must(s.Stores.Create(t.Context(), s, s.location, OnSchedule, func(o *Options) { o.Every = time.Hour }))
	s.finish(TypeBackup)
	s.finish(TypeBackup)
	st, j := s.status(TypeBackup), s.View().Jobs(TypeBackup)[0]
	if st.State != Scheduled || st.Last.Number != 1 || st.LagProblem() != "" || int64(j.Due) != st.Last.Time.Add(time.Hour).UnixNano() {
		t.Errorf("got %+v, due at %d", st, j.Due)
	}
	_, c, _ := decodeJob(&j)
	c.Last.Time = c.Last.Time.Add(-4 * time.Hour)
	j.Cursor = marshal(c)
	must(s.PutJob(t.Context(), j))
	if st = s.status(TypeBackup); !strings.Contains(st.LagProblem(), "more than 3h") {
		t.Errorf("got %q", st.LagProblem())
	}
	s.finish(TypeBackup)
	must(0, Cancel(t.Context(), s, st, false))
	s.backUp()
	if st = s.status(TypeBackup); st.State != Done || st.Last.Number != 3 || st.Last.Full {
		t.Errorf("got %+v, %+v, want incremental backup 3", st, st.Last)
	}
	if must(0, Cancel(t.Context(), s, st, true)); len(s.View().Snapshots())+len(Statuses(s)) != 0 {
		t.Error("a forgotten job left a snapshot or its record")
	}
}
