package segment

import (
	"errors"
	"testing"
)

// TestTransitions applies every trigger to every health that a store can reach. An error must always take
// the store out of service, only a reopening may bring it back, and nothing may end a retirement.
func TestTransitions(t *testing.T) {
	causes := map[trigger]error{onError: errors.New("failed"), onRetire: errors.New("retired")}
	seen := map[health]bool{}
	var visit func(health)
	visit = func(h health) {
		if seen[h] {
			return
		}
		seen[h] = true
		for on := range onRetire + 1 {
			next := h.after(on, causes[on])
			retired := h.cause == causes[onRetire] || on == onRetire && h.state != stateOpening
			for rule, broken := range map[string]bool{
				"an error is ignored":                   on == onError && next.after(onLoaded, nil).after(onReturn, nil).cause == nil,
				"a failure ends without a reopening":    h.cause != nil && next.cause == nil && h.state != stateReturning,
				"a retirement is lost":                  retired && next.cause != causes[onRetire],
				"operations resume without a load":      !h.state.loaded() && next.state.loaded() && on != onLoaded,
				"operations continue during a load":     on == onSuspend && h.state != stateReturning && next.state.loaded(),
				"a loaded store refuses to serve reads": on == onLoaded && !next.state.loaded(),
			} {
				if broken {
					t.Errorf("trigger %d leads from %+v to %+v: %s", on, h, next, rule)
				}
			}
			visit(next)
		}
	}
	visit(health{})
	if len(seen) != len(transitions) {
		t.Errorf("%d of %d states are reached", len(seen), len(transitions))
	}
}
