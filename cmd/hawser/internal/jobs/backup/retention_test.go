package backup

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

func (s *site) requestKeeping(when Trigger, n uint32) {
	must(s.Stores.Create(s.t.Context(), s, s.location, when, func(o *Options) { o.Keep = n }))
}

func (s *site) wantBackups(want int) {
	s.t.Helper()
	if got := len(must(s.repo().list(s.t.Context(), 0))); got != want {
		s.t.Errorf("the repository has %d backups, want %d", got, want)
	}
}

// objectReads returns how many objects other than manifests fn reads.
func (s *site) objectReads(fn func()) int32 {
	var n atomic.Int32
	s.store.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpRead && strings.Contains(r.Key, objectPrefix) {
			n.Add(1)
		}
		return nil
	})
	defer s.store.SetFault(nil)
	fn()
	return n.Load()
}

// TestReadsOfRetention checks that a retention reads no metadata until a backup expires, and that a prune
// reads no more if it lists the objects in many parts.
func TestReadsOfRetention(t *testing.T) {
	s := newSource(t)
	for i := range 20 {
		s.file(fmt.Sprint(i), 20_000)
	}
	s.backUp()
	s.requestKeeping(Now, 2)
	if n := s.objectReads(func() { s.finish(TypeBackup) }); n != 0 {
		t.Errorf("with no expired backup, the job has read %d objects", n)
	}
	readsWith := func(candidates int) int32 {
		s.tuning.candidates = candidates
		return s.objectReads(func() { must(0, s.maintain(TypePrune, keep(2))) })
	}
	if whole, parts := readsWith(1000), readsWith(2); parts != whole || whole == 0 {
		t.Errorf("a prune reads %d objects, and %d in parts", whole, parts)
	}
}

// TestUnfinishedPruneIsRepeated fails a backup job after it has dropped a backup. The next attempt must
// delete that backup's objects, although nothing has expired by then.
func TestUnfinishedPruneIsRepeated(t *testing.T) {
	s := newSource(t)
	s.backUp()
	s.requestKeeping(NowFull, 1)
	s.store.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpDelete {
			return objstore.ErrUnavailable
		}
		return nil
	})
	wantError(t, s.attempt(t.Context(), TypeBackup), "prune")
	s.wantBackups(1)
	s.store.SetFault(nil)
	s.finish(TypeBackup)
	if keys := fmt.Sprint(s.store.Keys()); strings.Contains(keys, "/1-") {
		t.Errorf("objects of the first backup are left: %s", keys)
	}
}

// whenPruneLists calls fn once, when a prune next lists the objects.
func (s *site) whenPruneLists(fn func()) {
	s.store.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpList && strings.HasSuffix(r.Key, objectPrefix) {
			s.store.SetFault(nil)
			fn()
		}
		return nil
	})
}

// TestSlowPruneIsDelegated stalls the prune of a backup job, which must finish and leave it to a prune job.
// Something happens while that job runs. It may drop a backup only if the backup job still would.
func TestSlowPruneIsDelegated(t *testing.T) {
	for _, c := range []struct {
		name      string
		meanwhile func(*site)
		backups   int
	}{
		{"nothing", func(*site) {}, 1},
		{"another backup", func(s *site) { s.file("g", 9000); s.backUp() }, 2},
		{"a longer retention", func(s *site) { s.requestKeeping(OnSchedule, 2) }, 2},
		{"the job is forgotten", func(s *site) { must(0, Cancel(s.t.Context(), s, s.status(TypeBackup), true)) }, 2},
		{"the job has stopped", func(s *site) {
			j := s.View().Jobs(TypeBackup)[0]
			j.State = volume.JobFailed
			must(s.PutJob(s.t.Context(), j))
		}, 2},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			s := newSource(t)
			s.file("f", 9000)
			s.backUp()
			s.requestKeeping(Now, 1)
			s.whenPruneLists(func() { time.Sleep(2 * s.tuning.prune) })
			s.finish(TypeBackup)
			s.wantBackups(2)
			s.whenPruneLists(func() { c.meanwhile(s) })
			s.finish(TypePrune)
			s.wantBackups(c.backups)
			s.restored(0).wantTree(s.tree())
		})
	}
}
