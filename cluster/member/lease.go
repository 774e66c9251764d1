package member

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/leaseclock"
)

// servingLease says whether this node may answer clients: whether no other node can
// have been given its identities by force. The leader of group 0 takes them
// away once it has not heard the node for Config.TakeoverAfter, so the node
// stops after leaseFraction of that, counted from when it sent the last heartbeat
// that was acknowledged. A node that was frozen, or is cut off, finds itself
// invalid when it looks at its clock, before it knows anything else.
type servingLease struct {
	until atomic.Int64 // on the lease clock, which also runs while the machine is suspended

	mu      sync.Mutex
	waiting chan struct{} // closed at the next acknowledgement; nil if nobody waits
	revoked bool
}

// leaseFraction is how much of TakeoverAfter an acknowledgement holds: the rest is
// for clocks that run at different speeds.
const leaseFraction = 0.8

// Valid implements [Node.Valid].
func (v *servingLease) Valid() bool {
	return int64(leaseclock.Now()) < v.until.Load()
}

// Revalidated implements [Node.Revalidated].
func (v *servingLease) Revalidated() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.Valid() {
		return closedChan
	}
	if v.waiting == nil {
		v.waiting = make(chan struct{})
	}
	return v.waiting
}

var closedChan = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// acknowledged notes that a heartbeat was acknowledged. sent is a reading of the lease clock
// from before it was sent.
func (v *servingLease) acknowledged(sent, hold time.Duration) {
	until := int64(sent + hold)
	v.mu.Lock()
	defer v.mu.Unlock()
	if until > v.until.Load() && !v.revoked {
		v.until.Store(until)
	}
	if v.waiting != nil && v.Valid() {
		close(v.waiting)
		v.waiting = nil
	}
}

// revoke ends the serving lease for the rest of the process's life.
func (v *servingLease) revoke() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.revoked = true
	v.until.Store(0)
}

// An ack acknowledges a heartbeat. Applied is what the leader had applied of
// group 0 then: the node counts the ack once it has applied as much, so that it
// knows of everything that was taken from it before.
type ack struct {
	Applied uint64 `json:"applied"`
}
