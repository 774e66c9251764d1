package peer

import (
	"context"
	"sync/atomic"
)

// A stream's user knows how long a reply may take, and that can be hours: for a Raft snapshot, or
// for a relayed command. The endpoint therefore limits only the time without any sign of life.
// It counts ticks, so a pause of this process closes nothing.

// stalledTicks is how many PingIntervals a write may block, and how many pings in a row may fail
// while a stream waits for a reply.
const stalledTicks = 10

// A streamWatch holds what tick needs to recognize a stalled stream.
type streamWatch struct {
	writes  atomic.Int64 // begun so far
	writing atomic.Int32 // in progress
	asked   atomic.Bool  // the dialer has written since it last read
	pinging atomic.Bool
	missed  atomic.Int32 // pings in a row that have failed

	// Only Endpoint.keeper uses these fields.
	lastWrites, lastRead, lastHeard int64
	blocked                         int // ticks
}

// awaitsReply reports whether this node has dialed the stream and expects data on it.
func (c *streamConn) awaitsReply() bool { return !c.accepted && (c.request || c.watch.asked.Load()) }

// checkProgress runs at each tick. It closes the stream if a write is blocked, or if a reply is
// due from a node that answers no pings.
func (c *streamConn) checkProgress() {
	w := &c.watch
	writes, read := w.writes.Load(), c.read.Load()
	w.blocked++
	if w.writing.Load() == 0 || writes != w.lastWrites || c.dialerLives() {
		w.blocked = 0
	}
	silent := c.awaitsReply() && read == w.lastRead && writes == w.lastWrites
	w.lastWrites, w.lastRead = writes, read
	switch {
	case w.blocked >= stalledTicks, silent && w.missed.Load() >= stalledTicks:
		_ = c.Close()
	case !silent:
		w.missed.Store(0)
	case w.pinging.CompareAndSwap(false, true):
		c.e.spawn(c.ping)
	}
}

// dialerLives reports whether another node has dialed the stream, and has been heard since the last
// look. It may read a reply as slowly as it likes: the output of a relayed command may go to a pager.
func (c *streamConn) dialerLives() bool {
	if !c.accepted {
		return false
	}
	before := c.watch.lastHeard
	c.watch.lastHeard = c.e.receivedFrom(c.node)
	return c.watch.lastHeard > before
}

func (c *streamConn) ping() {
	defer c.watch.pinging.Store(false)
	ctx, cancel := context.WithTimeout(c.e.ctx, c.e.cfg.PingInterval*9/10) // it ends before the next tick
	defer cancel()
	if c.e.Ping(ctx, c.addr) == nil {
		c.watch.missed.Store(0)
	} else {
		c.watch.missed.Add(1)
	}
}
