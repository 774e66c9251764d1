package leaseclock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFollowsBootTime(t *testing.T) {
	for range 10_000 {
		if before, now, after := bootTime(), Now(), bootTime(); now < before-2*tolerance || now > after+2*tolerance {
			t.Fatalf("got %v, want between %v and %v", now, before, after)
		}
	}
}

func TestSuspensionForcesAReading(t *testing.T) {
	r := reading{at: time.Unix(1000, 0), boot: time.Hour}
	for _, c := range []struct {
		name          string
		elapsed, wall time.Duration
		extrapolated  bool
	}{
		{"running", time.Millisecond, time.Millisecond, true},
		{"suspended for a millisecond", time.Millisecond, 2 * time.Millisecond, false},
		{"suspended, and the time set back further", time.Millisecond, -time.Second, false},
		{"an old reading", maxExtrapolation, maxExtrapolation, false},
	} {
		boot, ok := r.extrapolate(c.elapsed, r.at.Add(c.wall).UnixNano())
		if ok != c.extrapolated || ok && boot != r.boot+c.elapsed {
			t.Errorf("%s: got %v, %v", c.name, boot, ok)
		}
	}
}

func TestFollowsBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := Now()
		time.Sleep(time.Hour)
		if elapsed := Now() - start; start <= 0 || elapsed != time.Hour {
			t.Fatalf("the clock started at %v and advanced by %v, want one hour", start, elapsed)
		}
	})
}
