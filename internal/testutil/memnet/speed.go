package memnet

import "time"

// maxQueue is the longest that a packet waits at a port behind those of other connections.
const maxQueue = 200 * time.Millisecond

// A Speed says how a host is slower than the others. The zero value is full speed.
type Speed struct {
	Rate  int           // of its port in each direction, in bytes a second
	Delay time.Duration // of each packet from or to it
	// Period is the time between the instants at which its program runs, and so sends and reads.
	Period time.Duration
}

// NextRun returns the first instant from t on at which the host's program runs.
func (s Speed) NextRun(t time.Time) time.Time {
	if s.Period == 0 {
		return t
	}
	return t.Add(s.Period - 1).Truncate(s.Period)
}

// SetSpeed changes the host's speed for the data that is sent from now on.
func (h *Host) SetSpeed(s Speed) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.speed = s
}

// slowDown returns when data of some size is read that would arrive at a given time at full speed.
func (c *conn) slowDown(at time.Time, size int) time.Time {
	now := time.Now()
	at = at.Add(c.host.speed.NextRun(now).Sub(now))
	for direction, h := range []*Host{c.host, c.peer.host} {
		at = at.Add(h.speed.Delay)
		if h.speed.Rate == 0 {
			continue
		}
		cost := time.Duration(size) * time.Second / time.Duration(h.speed.Rate)
		queued := min(max(h.queues[direction].Sub(now), 0), maxQueue)
		h.queues[direction] = now.Add(queued + cost)
		c.sentBy = now.Add(max(queued, c.sentBy.Sub(now)) + cost)
		at = at.Add(c.sentBy.Sub(now).Truncate(time.Millisecond))
	}
	return c.peer.host.speed.NextRun(at)
}
