package readlease

import (
	"testing"
	"time"
)

func TestStalledHolderCannotExtendItsLease(t *testing.T) {
	var g Grants
	for now := time.Duration(0); now < Duration; now += RenewEvery {
		g.Grant(now, "a", 2, 10+uint64(now/RenewEvery))
	}
	want := Limit{Index: 10, Holder: "a", Until: RenewEvery + Duration}
	if got := g.Limit(Duration, 20); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := g.Limit(want.Until, 20).Index; got != 20 {
		t.Errorf("after expiry: got limit %d, want 20", got)
	}
}

func TestSlowHolderIsSuspended(t *testing.T) {
	for _, c := range []struct {
		delay, every time.Duration
		suspended    bool
	}{
		{delayGrace, delayGrace, false},
		{Duration, time.Second, false},
		{50 * time.Millisecond, 50 * time.Millisecond, true},
	} {
		var g Grants
		var now time.Duration
		for range 20 {
			now += c.every
			g.Limit(now, 1)
			g.Charge(now, "a", c.delay)
		}
		if got := !g.Grant(now, "a", 2, 1); got != c.suspended {
			t.Errorf("%+v: got suspended %v", c, got)
		}
		if !g.Grant(now, "b", 2, 1) || !g.Grant(now+suspension, "a", 2, 1) {
			t.Errorf("%+v: the suspension affects another holder or does not end", c)
		}
	}
}

func TestReplacedEntriesDoNotBlockReads(t *testing.T) {
	var h Holder
	h.Received(7)
	h.ReceivedScoped(8, []uint64{1})
	h.Reconfigured(9)
	h.Truncate(4)
	h.Install(Lease{Term: 3, Last: 6})
	if l := h.Lease(0, 3); !h.Current(l, 3) || !h.CurrentFor(l, 3, 1) {
		t.Error("reads wait for entries that were replaced")
	}
}
