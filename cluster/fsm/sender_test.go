package fsm

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestMainSender repeats patterns of commands, one letter for each sending node, in turn.
func TestMainSender(t *testing.T) {
	var m Machine
	for _, step := range []struct {
		name, pattern string
		repeats       int
		want          cluster.NodeID
	}{
		{"a short burst", "a", decisiveLead - 1, ""},
		{"an even mix", "ab", 10 * decisiveLead, ""},
		{"three fifths", "aabab", 10 * decisiveLead, ""},
		{"three quarters", "bbbc", 2 * decisiveLead, "b"},
		{"a burst of another node", "a", decisiveLead / 4, "b"},
		{"another even mix", "abc", decisiveLead, ""},
		{"one node", "c", 2 * decisiveLead, "c"},
	} {
		for _, node := range strings.Repeat(step.pattern, step.repeats) {
			m.senders.count(cluster.NodeID(node))
		}
		if got := m.MainSender(); got != step.want {
			t.Errorf("after %s the main sender is %q, want %q", step.name, got, step.want)
		}
	}
}
