package segment

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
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

// TestMayWrite checks that neither a failed nor an unresponsive store starts a write, and that a failure is the reason if there is one.
func TestMayWrite(t *testing.T) {
	for _, c := range []struct{ cause, unresponsive, want error }{
		{}, {cause: errClosed, want: errClosed}, {unresponsive: errRebuilding, want: cluster.EDISK}, {errClosed, errRebuilding, errClosed},
	} {
		var s Store
		s.health.Store(&health{state: stateServing, cause: c.cause, unresponsive: c.unresponsive})
		if got := s.mayWrite(); !errors.Is(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
