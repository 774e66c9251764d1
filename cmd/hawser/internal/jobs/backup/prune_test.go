package backup

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/period"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The old leader stalls in each request of a backup and its prune, while the new one
// finishes two backups and most of a third.
func TestDeposedLeader(t *testing.T) {
	testtier.FullOnly(t)
	for n, stalled := int32(1), true; stalled; n++ {
		s := newSource(t)
		ino := s.file("f", 20000)
		s.backUp()
		s.do(s.write(ino, 0, 20000))
		must(s.Stores.Create(t.Context(), s, s.location, Now, func(o *Options) { o.Keep = 1 }))
		var count atomic.Int32
		s.store.SetFault(func(objtest.Request) error {
			if count.Add(1) == n {
				s.finish(TypeBackup)
				s.do(s.write(ino, 0, 20000))
				s.backUp()
				s.file("g", 5000)
				s.request(Now)
				s.runUntil(TypeBackup, after(4))
			}
			return nil
		})
		err := s.attempt(t.Context(), TypeBackup)
		if stalled = count.Load() >= n; stalled == (err == nil) {
			t.Fatalf("request %d: the old leader got %v", n, err)
		}
		s.store.SetFault(nil)
		must(0, s.maintain(TypeVerify, Options{}))
		s.finish(TypeBackup)
		s.restored(0).wantTree(s.tree())
	}
}

func TestPruneFreesOnlyWhatIsUnused(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.file("old", 100<<10)
	s.backUp()
	s.do(volume.Remove{Dir: root, Name: "old"})
	s.file("new", 10)
	want := s.backUp()
	foreign := []string{"main/objects/notes", "main/backups/0000000001-notes"}
	for _, key := range foreign {
		s.store.Set(key, nil)
	}
	if got := must(s.repo().Expired(t.Context(), Retention{Keep: 1, Within: 24 * time.Hour}, time.Now())); len(got) != 0 {
		t.Errorf("recent backups %v have expired", got)
	}
	keys := s.store.Keys()
	s.store.SetFault(func(r objtest.Request) error {
		return map[bool]error{true: objtest.ErrCorrupt}[strings.Contains(r.Key, "/2-")]
	})
	if wantError(t, s.maintain(TypePrune, keep(1)), "corrupt"); !slices.Equal(s.store.Keys(), keys) {
		t.Error("prune deleted objects although the kept backup is unreadable")
	}
	s.store.SetFault(nil)
	s.finish(TypePrune)
	if st := s.status(TypePrune); st.Backups != 1 || st.Bytes < 100<<10 {
		t.Errorf("got %+v, want one backup and its data freed", st)
	}
	for _, key := range foreign {
		if _, ok := s.store.Get(key); !ok {
			t.Errorf("prune deleted %s", key)
		}
	}
	s.restored(0).wantTree(want)
}

// TestThinning takes backups at uneven times, with a prune after each. Every backup that stays must restore,
// also for a standby whose own backup was dropped from between them.
func TestThinning(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.populate()
	s.tuning.candidates = 16
	rule := Retention{Periods: period.Counts{Daily: 2, Monthly: 3}}
	must(s.Stores.Create(t.Context(), s, s.location, OnSchedule, func(o *Options) { o.Retention = rule }))
	trees := map[uint64]string{}
	var standby *site
	for i, at := range []string{"01-20 10", "02-27 10", "02-27 11", "03-01 00", "03-15 10", "04-02 10", "04-03 10", "04-03 11", "04-04 10", "04-04 11", "04-04 12"} {
		s.ahead = time.Until(must(time.Parse("2006-01-02 15", "2024-"+at)).Add(time.Minute))
		s.mutate(15)
		if trees[uint64(i+1)] = s.backUp(); i == 2 {
			standby = s.mirror(Options{Follow: true})
			standby.followTo(3)
		}
	}
	s.wantNumbers(2, 4, 6, 7, 9, 11)
	for _, id := range must(s.repo().list(t.Context(), 0)) {
		s.restored(id.Number).wantTree(trees[id.Number])
	}
	standby.followTo(11)
	standby.wantTree(trees[11])
	must(0, s.maintain(TypeVerify, Options{}))
	s.wantNoGarbage()
}

func (s *site) wantNumbers(want ...uint64) {
	s.t.Helper()
	var got []uint64
	for _, id := range must(s.repo().list(s.t.Context(), 0)) {
		got = append(got, id.Number)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the backups are %v, want %v", got, want)
	}
}

// TestThinningPrefersCompleteBackups checks that the first complete backup stands for its period, that the newest
// complete one stays although no period selects it, and that each step of the prune may fail.
func TestThinningPrefersCompleteBackups(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	ino, trees := s.file("f", 20000), []string{""}
	s.ahead = time.Until(time.Date(2024, 1, 1, 12, 0, 0, 0, time.UTC))
	for _, complete := range []bool{false, true, true, true, false, false} {
		s.do(s.write(ino, 0, 20000))
		if !complete {
			s.failReads(ino, cluster.ENOBLOB)
		}
		trees = append(trees, s.backUp())
	}
	must(s.repo().Maintain(t.Context(), s, TypePrune, Options{Periods: period.Counts{Monthly: 1}}))
	s.finishDespiteFailures(TypePrune)
	s.wantNumbers(2, 4, 5, 6)
	s.restored(2).wantTree(trees[2])
	s.restored(4).wantTree(trees[4])
}
