package group

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// A prefetchCounter counts the commands that it is asked to prefetch.
type prefetchCounter struct {
	cluster.StateMachine
	commands *atomic.Int64
}

func (c prefetchCounter) Prefetch(commands [][]byte) { c.commands.Add(int64(len(commands))) }

// TestPrefetch checks that the commands of large appends are prefetched, and single ones are not.
func TestPrefetch(t *testing.T) {
	var prefetched atomic.Int64
	c, leader := patient(t, func(cfg *Config) { cfg.Machine = prefetchCounter{cfg.Machine, &prefetched} })
	c.propose(leader, "b=2")
	c.settle()
	if n := prefetched.Load(); n != 0 {
		t.Errorf("%d single commands were prefetched", n)
	}
	soon(t, "no batch is prefetched", func() bool {
		if _, err := leader.group.commit(t.Context(), slices.Repeat([][]byte{[]byte("c=3")}, 8*minPrefetch)...); err != nil {
			t.Fatal(err)
		}
		return prefetched.Load() > 0
	})
}
