package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

func (s *site) wantRefusal(text string) {
	s.t.Helper()
	before := s.store.Keys()
	wantError(s.t, s.attempt(s.t.Context(), TypeBackup), text)
	if got, state := s.store.Keys(), s.status(TypeBackup).State; !slices.Equal(got, before) || state != Failed {
		s.t.Fatalf("the job is %s with the objects %v, want failed with %v", state, got, before)
	}
}

func TestRecoveryStopsBackups(t *testing.T) {
	s := newSource(t)
	s.backUp()
	s.request(NowFull) // a request from before the recovery does not count
	s.Stores.Cluster = "recovered"
	s.wantRefusal("was recovered")
	_, err := s.Stores.Create(t.Context(), s, s.location, Now, func(*Options) {})
	wantError(t, err, "--full")
	s.request(NowFull)
	s.finish(TypeBackup)
	s.backUp()
}

func TestUnknownBackupStopsBackups(t *testing.T) {
	s := newSource(t)
	s.backUp()
	stale := s.View().Jobs(TypeBackup)[0]
	s.backUp()
	stale.Version = s.View().Jobs(TypeBackup)[0].Version
	must(s.PutJob(t.Context(), stale))
	for _, when := range []Trigger{OnSchedule, Now} { // the first would only prune
		must(s.Stores.Create(t.Context(), s, s.location, when, func(o *Options) { o.Keep = 1 }))
		s.wantRefusal("has written backup 2")
	}
	s.request(NowFull)
	s.finish(TypeBackup)
	s.restored(3).wantTree(s.tree())
}

// TestRecoveredVolumeStopsBeforeItIsDue runs the job of a recovered volume between two scheduled backups.
// It must go on if it knows the last backup, and otherwise fail.
func TestRecoveredVolumeStopsBeforeItIsDue(t *testing.T) {
	s := newSource(t)
	must(s.Stores.Create(t.Context(), s, s.location, Now, func(o *Options) { o.Every = time.Hour }))
	must(0, s.attempt(t.Context(), TypeBackup))
	stale := s.View().Jobs(TypeBackup)[0]
	if s.Stores.MayHaveToStop(s, stale) {
		t.Error("the job would run early without a recovery")
	}
	s.request(Now)
	must(0, s.attempt(t.Context(), TypeBackup))

	s.Stores.Recovered = func(cluster.VolumeID) bool { return true }
	must(0, s.attempt(t.Context(), TypeBackup))
	stale.Version = s.View().Jobs(TypeBackup)[0].Version
	must(s.PutJob(t.Context(), stale))
	s.wantRefusal("has written backup 2")
}

func TestNewJobDoesNotAdoptBackups(t *testing.T) {
	s := newSource(t)
	s.backUp()
	for _, when := range []Trigger{OnSchedule, Now} {
		must(0, Cancel(t.Context(), s, s.status(TypeBackup), true))
		must(s.Stores.Create(t.Context(), s, s.location, when, func(o *Options) { o.Keep = 1 }))
		s.wantRefusal("has written backup 1")
	}
	s.request(NowFull)
	s.finish(TypeBackup)
	s.restored(2).wantTree(s.tree())
}

// TestRecoveryStopsInclusion repeats an outer job's request for a full backup. After a recovery of the cluster, the old
// request must be no consent. After one of the volume, neither an outage nor a corrupt record may pass for a check.
func TestRecoveryStopsInclusion(t *testing.T) {
	s := newSource(t)
	recovered := false
	s.Stores.Cluster, s.Stores.Recovered = "first", func(cluster.VolumeID) bool { return recovered }
	req := Inclusion{Outer: outerRequest{Job: 1, Request: 1}}
	include := func() error { return s.Stores.Include(t.Context(), s, s.location, req) }
	expectEarlyRun := func(want bool) {
		t.Helper()
		if got := s.Stores.MayHaveToStop(s, s.View().Jobs(TypeBackup)[0]); got != want {
			t.Errorf("the job runs early: %t, want %t", got, want)
		}
	}
	must(0, include())
	req.Outer.Request, req.Full = 2, true
	must(0, include())
	s.finish(TypeBackup)
	expectEarlyRun(false)

	s.Stores.Cluster = "second"
	expectEarlyRun(true)
	wantError(t, include(), "was recovered")

	s.Stores.Cluster, recovered = "first", true
	expectEarlyRun(true)
	s.failEachCall(include)

	s = newSource(t)
	s.backUp()
	s.Stores.Recovered = func(cluster.VolumeID) bool { return true }
	s.corruptCursor(TypeBackup)
	req.Full = false
	wantError(t, include(), "decode the job's record")
}

func (s *site) corruptCursor(jobType string) {
	j := s.View().Jobs(jobType)[0]
	j.Cursor = []byte("[]")
	must(s.PutJob(s.t.Context(), j))
}

func (s *site) cursorOf(jobType string) cursor {
	_, c, err := decodeJob(&s.View().Jobs(jobType)[0])
	return must(c, err)
}

// TestWhichBackupsAreResumed interrupts a first backup after it has stored its settings. The next attempt must continue
// it, unless a full backup has been requested since, or another job has taken its number.
func TestWhichBackupsAreResumed(t *testing.T) {
	begin := func(when Trigger) (*site, backupID) {
		s := newSource(t)
		s.request(when)
		s.runUntil(TypeBackup, func(fsm.Body) bool {
			pending := s.cursorOf(TypeBackup).Pending
			return pending != nil && len(pending.Settings) > 0
		})
		if s.status(TypeBackup).LacksSettings {
			t.Error("the running backup lacks its settings")
		}
		return s, s.cursorOf(TypeBackup).Pending.backupID
	}
	takeNumber := func(s *site) { s.store.Set(s.location.Path+backupID{Number: 1, Chain: 1}.key(), nil) }
	for name, x := range map[string]struct {
		change  func(*site)
		resumed bool
	}{
		"request":      {func(s *site) { s.request(Now) }, true},
		"full request": {func(s *site) { s.request(NowFull) }, false},
		"number taken": {takeNumber, false},
		"reply lost": {func(s *site) {
			s.store.SetFault(func(r objtest.Request) error {
				if r.Op == objstore.OpPut && strings.Contains(r.Key, manifestPrefix) {
					return objtest.ErrLostReply
				}
				return nil
			})
			wantError(t, s.attempt(t.Context(), TypeBackup), "reply was lost")
			s.store.SetFault(nil)
		}, true},
	} {
		s, begun := begin(NowFull)
		x.change(s)
		s.finish(TypeBackup)
		ids := must(s.repo().list(t.Context(), 0))
		if slices.Contains(ids, begun) != x.resumed || (ids[len(ids)-1].Chain == begun.Chain) != x.resumed {
			t.Errorf("%s: got the backups %v after the interruption of %v", name, ids, begun)
		}
	}
	s, _ := begin(Now)
	takeNumber(s)
	s.wantRefusal("has written backup 1")
}
