package backup

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
