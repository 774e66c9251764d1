package runqueue

import "testing"

// TestGate polls a gate at which ten callers wait. They must pass in order, as many as there is
// room for, and slowly even if there is none.
func TestGate(t *testing.T) {
	room := 0
	g := Gate{room: func() int { return room }}
	turns := make([]chan struct{}, 10)
	for i := range turns {
		turns[i] = make(chan struct{})
		g.waiters = append(g.waiters, turns[i])
	}
	for _, step := range []struct{ room, polls, passed int }{{0, maxClosedPolls - 1, 0}, {0, 1, 1}, {3, 1, 4}, {-5, 2, 4}, {100, 1, 10}} {
		room = step.room
		for range step.polls {
			g.poll()
		}
		for i, turn := range turns {
			passed := false
			select {
			case <-turn:
				passed = true
			default:
			}
			if passed != (i < step.passed) {
				t.Fatalf("after %+v, caller %d has passed: %v", step, i, passed)
			}
		}
	}
}
