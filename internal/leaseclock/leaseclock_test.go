package leaseclock

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestFollowsBootTime(t *testing.T) {
	bootTime := func() time.Duration {
		var ts unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
			t.Fatal(err)
		}
		return time.Duration(ts.Nano())
	}
	if before, now, after := bootTime(), Now(), bootTime(); now < before || now > after {
		t.Fatalf("got %v, want between %v and %v", now, before, after)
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
