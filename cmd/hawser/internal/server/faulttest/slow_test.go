package faulttest

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestMessagesOfOldTerm leaves a leader with one of its four followers, which receives an entry
// that cannot commit. The link between the two then delays everything until the old leader has
// learned what its successor committed instead. The follower, which is still in the old term,
// must not apply its entry.
func TestMessagesOfOldTerm(t *testing.T) {
	scenario(t, "five", testtier.Seed(t), func(c *testCluster) {
		// The scenario reads the messages, and no snapshot may replace the follower's state.
		c.options.secure, c.options.logLimit = false, false
		c.tune = func(cfg *conf.Config) { cfg.Raft.SnapshotThreshold = 1 << 16 }
		c.log = slog.New(hookedHandler{c.log.Handler(), func() bool { return true }, delayNewPipeline})
		c.form(5)
		order := c.arrange(true)
		old, follower := order[1], order[2]
		majority := c.except(old, follower)
		volume, err := old.node.Member().Volume(mainVolume)
		c.must(err)
		link := func(m *machine, f memnet.Fault) {
			for _, other := range majority {
				c.setLink(m, other, f)
				c.setLink(other, m, f)
			}
		}
		link(old, memnet.Refuse)
		link(follower, memnet.Refuse)
		c.setLink(old, follower, memnet.Refuse) // so that the leader needs new connections
		ctx := c.ctx()
		c.background.Go(func() { _ = volume.Commit(ctx, &fsm.Mark{}) })
		time.Sleep(10 * time.Millisecond)
		c.setLink(old, follower, memnet.Working)
		c.awaitAppend(old, follower)
		c.setLink(old, follower, memnet.Drop)

		last := volume.Group.Stats().LastLog
		c.run(time.Second)
		link(old, memnet.Working)
		c.await(func() string {
			if commit := volume.Group.Stats().Commit; commit < last {
				return fmt.Sprintf("%s knows only the commit index %d", old, commit)
			}
			return ""
		})
		c.setLink(old, follower, memnet.Working)
		c.observe(time.Second)
	})
}

// delayNewPipeline delays Raft when it has opened a pipeline, as the scheduler may. If its term has
// ended, it would otherwise close the pipeline before that sends anything.
func delayNewPipeline(message string) {
	if message == "raft: pipelining replication" {
		time.Sleep(4 * tick)
	}
}

// awaitAppend returns when a follower has sent its reply to entries that came without a pipeline,
// or after a second.
func (c *testCluster) awaitAppend(leader, follower *machine) {
	replied := make(chan struct{})
	signal, toAppend := sync.OnceFunc(func() { close(replied) }), repliesTo(peerPort, "AppendedAt")
	c.lan.LoseMessages(func(m memnet.Message) bool {
		if m.Dialer.Addr() == leader.addr && m.Listener.Addr() == follower.addr && toAppend(m) {
			signal()
		}
		return false
	})
	defer c.lan.LoseMessages(nil)
	select {
	case <-replied:
	case <-time.After(time.Second):
		c.note("%s has received no entry", follower)
	}
}
