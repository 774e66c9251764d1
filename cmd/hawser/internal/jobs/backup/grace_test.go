package backup

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/period"
)

func TestReducedRetentionWaits(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.file("f", 10)
	expect := func(status Status, postponed bool, want int) {
		t.Helper()
		s.finish(TypeBackup)
		if got := len(must(s.repo().list(t.Context(), 0))); got != want || status.GraceUntil.IsZero() == postponed {
			t.Fatalf("got %d backups and a grace period until %v, want %d and %t", got, status.GraceUntil, want, postponed)
		}
	}
	unconfirmed := func(n uint32) Status {
		return must(s.Stores.CreateWithGrace(t.Context(), s, s.location, Now, func(o *Options) { o.Keep = n }))
	}
	for _, want := range []int{1, 2, 3, 3} {
		expect(unconfirmed(3), false, want)
	}
	expect(unconfirmed(2), true, 3)
	expect(unconfirmed(1), true, 3)

	spec, _, _ := decodeJob(&s.View().Jobs(TypeBackup)[0])
	if got := spec.retentionAt(time.Now().Add(durable.GracePeriod + time.Minute)); got.Keep != 1 {
		t.Errorf("got %+v after the grace period, want to keep 1", got)
	}
	expect(must(s.Stores.Create(t.Context(), s, s.location, Now, func(*Options) {})), false, 1)
}

// TestBackupWithFutureStamp takes a backup while the stamps are two months ahead of the confirmed time.
// It must not expire the earlier backup, nor stop the schedule once the time has returned.
func TestBackupWithFutureStamp(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.file("f", 10)
	must(s.Stores.Create(t.Context(), s, s.location, Now, func(o *Options) { o.Every, o.Within = time.Hour, 24*time.Hour }))
	for i, ahead := range []time.Duration{0, 60 * 24 * time.Hour, 0} {
		s.ahead = ahead
		s.finish(TypeBackup)
		if got := len(must(s.repo().list(t.Context(), 0))); got != i+1 {
			t.Fatalf("got %d backups, want %d", got, i+1)
		}
	}
}

// TestThinningWaits checks that a change to periods has a grace period, and is refused while a node might ignore it.
func TestThinningWaits(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	for range 3 {
		s.backUp()
	}
	rule := Retention{Periods: period.Counts{Monthly: 2}}
	must(s.Stores.CreateWithGrace(t.Context(), s, s.location, Now, func(o *Options) { o.Retention = rule }))
	s.finish(TypeBackup)
	s.wantNumbers(1, 2, 3, 4)
	if !rule.KeepsFewer(Retention{Periods: period.Counts{Monthly: 3}}) || rule.KeepsFewer(Retention{Periods: period.Counts{Monthly: 1}}) {
		t.Error("the counts of a period are not compared")
	}
}
