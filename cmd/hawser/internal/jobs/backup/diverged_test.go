package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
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
