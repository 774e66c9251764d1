package group

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestFuturesEndAtShutdown(t *testing.T) {
	c := newCluster(t, 1, nil)
	n := c.nodes[0]
	g := n.group
	c.kill(n)
	for range maxBatchCommands { // Raft queues about half of them, and refuses the rest
		if err := g.outcome(g.raft.ApplyLog(raft.Log{}, 0)); !errors.Is(err, raft.ErrRaftShutdown) {
			t.Fatalf("got %v, want %v", err, raft.ErrRaftShutdown)
		}
	}
}
