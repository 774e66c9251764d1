package progress

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestEarlier records a group that applies an entry each millisecond, and a second group that starts later.
// Earlier must follow the first group at a distance of Delay, and the history must stay short.
func TestEarlier(t *testing.T) {
	var h History
	began := time.Now()
	for ms := uint64(0); ms <= 60_000; ms += 250 {
		applied := map[cluster.GroupID]uint64{1: ms}
		if ms >= 57_000 {
			applied[2] = ms
		}
		h.Record(began.Add(time.Duration(ms)*time.Millisecond), applied)
	}
	for id, want := range map[cluster.GroupID]uint64{1: 50_000, 2: 57_000, 3: 0} {
		if got := h.Earlier(id); got != want {
			t.Errorf("group %d: got the index %d, want %d", id, got, want)
		}
	}
	if want := int(Delay/step) + 1; len(h.samples) != want {
		t.Errorf("the history has %d samples, want %d", len(h.samples), want)
	}
}

// TestLags checks that one missing entry counts once it is old, also if a later sample lacks its group.
func TestLags(t *testing.T) {
	var h History
	began := time.Now()
	h.Record(began, map[cluster.GroupID]uint64{1: 10})
	h.Record(began.Add(step), nil)
	for _, c := range []struct {
		after   time.Duration
		applied uint64
		want    bool
	}{{step, 0, false}, {ReportAge, 9, true}, {ReportAge + step, 9, true}, {ReportAge, 10, false}} {
		if got := h.Lags(began.Add(c.after), 1, c.applied); got != c.want {
			t.Errorf("after %v, a replica at index %d lags: %v", c.after, c.applied, got)
		}
	}
}
