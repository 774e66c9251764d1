package group

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestHalfOfVotersConfirmsNothing stops voters of a group of four. The leader must confirm its term
// with three of them, but not with two, because those need not share a voter with a later majority.
func TestHalfOfVotersConfirmsNothing(t *testing.T) {
	c := newCluster(t, 4, withoutTimers)
	leader := c.elect(c.nodes[0])
	term := leader.group.raft.CurrentTerm()
	c.kill(c.nodes[3])
	c.eventually(func() error { return leader.group.confirm(term) })
	c.kill(c.nodes[2])
	if err := leader.group.confirm(term); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("with two of four voters: got %v, want EAGAIN", err)
	}
}
