package faulttest

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// TestLeaderInMinority leaves the volume's leader with one of its four followers, so that both get
// entries which the majority replaces. Their link is reset, and stalls after some more appends.
// The partition then ends link by link, so that whatever the deposed leader still had in flight
// reaches a follower that knows nothing of the new term.
func TestLeaderInMinority(t *testing.T) {
	for _, appends := range testtier.Slice(t, 1, []int{0, 1, 2}) {
		scenario(t, strconv.Itoa(appends), testtier.Seed(t), func(c *testCluster) {
			c.log = slog.New(yieldingHandler{c.log.Handler()})
			c.form(5)
			for range 2 {
				c.separateLeaders() // so the front-ends keep their serving leases for longer
				leader := c.leader(mainVolume)
				follower := c.pick(c.except(leader, c.leader(0)))
				majority := c.except(leader, follower)
				c.setLinks(leader, majority, memnet.Drop)
				c.setLinks(follower, majority, memnet.Drop)
				c.setLink(follower, leader, memnet.Drop)
				c.setLink(leader, follower, memnet.Refuse)
				c.setLink(leader, follower, memnet.Working)
				c.awaitAppends(leader, follower, appends)
				c.lan.SetLink(leader.addr, follower.addr, memnet.Drop) // setLink may take time
				c.run(4 * time.Second)
				c.setLinks(leader, majority, memnet.Working)
				c.run(2 * time.Second)
				c.setLink(leader, follower, memnet.Working)
				c.run(2 * time.Second)
				c.heal()
			}
		})
	}
}

// A yieldingHandler lets other goroutines run wherever a node logs, at any level. Otherwise a
// goroutine that has just been woken seldom overtakes the one that woke it.
type yieldingHandler struct{ slog.Handler }

func (h yieldingHandler) Enabled(ctx context.Context, level slog.Level) bool {
	runtime.Gosched()
	return h.Handler.Enabled(ctx, level)
}

func (h yieldingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return yieldingHandler{h.Handler.WithAttrs(attrs)}
}

// setLinks sets the links between a node and some others, in both directions.
func (c *testCluster) setLinks(m *machine, others []*machine, f memnet.Fault) {
	for _, other := range others {
		c.setLink(m, other, f)
		c.setLink(other, m, f)
	}
}

// awaitAppends returns at the instant when a follower sends its n-th reply to the leader after it
// has been sent entries, or when the leader must have stepped down.
func (c *testCluster) awaitAppends(leader, follower *machine, n int) {
	if n == 0 {
		return
	}
	replied, appending := wait.NewSignal(), false
	c.lan.LoseMessages(func(m memnet.Message) bool {
		switch {
		case m.Dialer.Addr() != leader.addr || m.Listener.Addr() != follower.addr:
		case !m.Reply && bytes.Contains(m.Data, []byte("AppendedAt")): // a field of an entry in MessagePack
			appending = true
		case m.Reply && appending:
			n--
			if n == 0 {
				replied.Notify()
			}
		}
		return false
	})
	defer c.lan.LoseMessages(nil)
	select {
	case <-replied:
	case <-time.After(time.Second):
	}
}
