package member

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/leaseclock"
)

// servingLease decides whether this node may answer clients. While it is valid, the node's
// identities cannot have been reassigned by force. The leader of group 0 reassigns them after
// Config.TakeoverAfter without a heartbeat, so the lease lasts leaseFraction of that time,
// counted from when the last acknowledged heartbeat was sent. A node that was frozen or cut off
// therefore learns from its clock alone that it must not reply.
type servingLease struct {
	until atomic.Int64 // on the lease clock, which also runs while the machine is suspended

	mu      sync.Mutex
	waiting chan struct{} // closed at the next acknowledgement; nil if nobody waits
	revoked bool
}

// leaseFraction is the part of TakeoverAfter for which an acknowledgement is valid. The rest
// allows for clock drift.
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

// acknowledged extends the lease to hold after sent, which is a reading of the lease clock from
// before the heartbeat was sent.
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

// An ack acknowledges a heartbeat. Applied is the leader's applied index in group 0. The node
// renews its lease only after applying that index, so that it knows of every identity that it
// has lost.
type ack struct {
	Applied uint64 `json:"applied"`
}
