package group

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A follower that installs a snapshot needs the log from the snapshot's index on.
// If compaction removed those entries meanwhile, it would need another snapshot,
// and in a busy group it would never catch up. So each snapshot pins the log from
// its checkpoint until the follower has passed the point of compaction.
//
// A follower that hangs or cannot keep up must not fill the leader's disk: a pin
// ends after pinIdle without progress, or when the log has grown by pinBytes plus
// pinFactor times the snapshot's size, or when the node's LogBudget is exceeded.
const (
	pinIdle   = 5 * time.Minute
	pinBytes  = 4 << 30
	pinFactor = 4
)

// retention holds the pins of a log.
type retention struct {
	appended atomic.Int64 // bytes since the log was opened

	mu   sync.Mutex
	pins map[*pin]struct{}
}

// A pin keeps the entries from index on. retention.mu guards its fields.
type pin struct {
	index    uint64
	follower raft.ServerID // set once it has installed the snapshot
	active   time.Time     // time of the last progress
	budget   int64         // value of retention.appended at which the pin ends
}

func (r *retention) pin(index uint64) *pin {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pins == nil {
		r.pins = make(map[*pin]struct{})
	}
	p := &pin{index: index, active: time.Now(), budget: r.appended.Load() + pinBytes}
	r.pins[p] = struct{}{}
	return p
}

// sent records that n more bytes of the pin's snapshot were sent.
func (r *retention) sent(p *pin, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.active = time.Now()
	p.budget += pinFactor * int64(n)
}

// installed hands the pin over to the follower that installed its snapshot.
func (r *retention) installed(p *pin, follower raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.follower, p.active = follower, time.Now()
}

// abandon ends the pin unless its snapshot was installed.
func (r *retention) abandon(p *pin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.follower == "" {
		delete(r.pins, p)
	}
}

// advance records that a follower has the log up to index.
func (r *retention) advance(follower raft.ServerID, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.pins {
		if p.follower == follower && index > p.index {
			p.index, p.active = index, time.Now()
		}
	}
}

// clear ends all pins.
func (r *retention) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.pins)
}

// limit returns how far a compaction that wants to reach index high may go.
func (r *retention) limit(high uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	allowed := high
	for p := range r.pins {
		caughtUp := p.follower != "" && p.index > high
		if caughtUp || time.Since(p.active) > pinIdle || r.appended.Load() > p.budget {
			delete(r.pins, p)
		} else {
			allowed = min(allowed, max(p.index, 1)-1)
		}
	}
	return allowed
}

// An outgoingSnapshot is an archive that pins the log.
type outgoingSnapshot struct {
	archive *archiveReader
	pins    *retention
	pin     *pin
}

// Read reads the archive.
func (o *outgoingSnapshot) Read(b []byte) (int, error) {
	n, err := o.archive.Read(b)
	o.pins.sent(o.pin, n)
	return n, err
}

// Close removes the checkpoint.
func (o *outgoingSnapshot) Close() error {
	o.pins.abandon(o.pin)
	return o.archive.Close()
}

// InstallSnapshot sends a snapshot to a follower.
func (t *transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	out, live := data.(*outgoingSnapshot)
	if live {
		data = leaderSnapshot{out, t, req.Term}
	}
	err := t.NetworkTransport.InstallSnapshot(id, addr, req, resp, data)
	if live && err == nil && resp.Success {
		t.pins.installed(out.pin, id)
	}
	return err
}
