package repair

import "testing"

// Status and Blocked do not wait for the runner's next pass.
func TestStatusIsCurrent(t *testing.T) {
	w := newWorld(t, fiveStores, "1: 1 2 3", 3)
	leader, follower := w.runner(), w.runner()
	w.steps(leader)
	w.store(3).Draining = true
	if s := leader.Status(); len(s.Waits) != 1 || s.Waits[0].Reason != "drain" || s.Waits[0].Blobs != 3 {
		t.Errorf("got %+v, want three blobs waiting for a drain", s)
	}
	if got := follower.Blocked(); len(got) != 0 {
		t.Errorf("got blocked sets %+v, want none", got)
	}
	w.store(4).Full, w.store(5).Up = true, false
	if got := follower.Blocked(); len(got) != 1 || got[0].From != 3 {
		t.Errorf("got blocked sets %+v, want the one on store 3", got)
	}
}

// TestShorten checks that omitted waits still count, also for the estimated time.
func TestShorten(t *testing.T) {
	s := Status{Moves: []MoveStatus{{Rate: 1}}, Waits: []WaitStatus{{Bytes: 1}, {Bytes: 2}, {Bytes: 4, Why: "full"}, {Bytes: 8}}}
	s.Shorten(3)
	s.Shorten(1)
	if len(s.Waits) != 1 || s.MoreWaits != 3 || s.ETA().Seconds() != 11 {
		t.Errorf("%+v takes %v", s, s.ETA())
	}
}
