package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A failed read does not say whether a sector is lost, or whether the disks of all nodes fail for a
// moment. The reader therefore waits and repeats it, so that no client gets an error, and the node is
// sick meanwhile, so that healthy nodes take its addresses. Waiting changes nothing on the disk, and
// ends by itself when the errors do. It is the only reaction for as long as the other voters lack a
// quorum of intact replicas.

// How long a read must have been failing before it has a consequence.
const (
	// reportedAfter makes the replica corrupt in comparisons. A comparison polls several times
	// between then and the restart.
	reportedAfter = time.Second
	// damagedAfter has the replica rebuilt.
	damagedAfter = 5 * time.Second
	// onlyCopyWait fails the read if there is no other voter. Requests that waited without a limit for a
	// bad sector would in the end hold up those for intact files.
	onlyCopyWait = 30 * time.Second
)

var rereadBackoff = wait.Backoff{First: 50 * time.Millisecond, Max: time.Second}

// failingReads describes the reads that wait for the disk. Its lock is never held during I/O.
type failingReads struct {
	mu      sync.Mutex
	waiting int
	since   time.Time // when the first of them began to wait
	cause   error     // of the first; nil if none waits
	asked   time.Time // when the other voters were last asked
}

// failure returns the error with which reads have been failing for at least d, or nil.
func (f *failingReads) failure(d time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.since) < d {
		return nil
	}
	return f.cause
}

// mayAsk lets one reader at a time ask the other voters.
func (f *failingReads) mayAsk() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.asked) < probeTimeout {
		return false
	}
	f.asked = time.Now()
	return true
}

// awaitRead implements fsm.Options.OnUnreadable. Like a read from a disk that hangs, it outlasts ctx,
// because its caller could only panic.
func (r *Replica) awaitRead(ctx context.Context, cause error, retry func() bool) {
	if r.givesUp(0) {
		return
	}
	r.beginWait(cause)
	defer r.endWait()
	began, pauses := time.Now(), rereadBackoff
	for {
		time.Sleep(pauses.Next())
		if retry() || r.givesUp(time.Since(began)) {
			return
		}
		if time.Since(began) >= damagedAfter && r.reads.mayAsk() {
			r.escalate(ctx, cause)
		}
	}
}

// Discard announces that the replica is being closed for deletion or replacement, while the node keeps running.
func (r *Replica) Discard() { r.discarded.Store(true) }

// escalate reacts to a read that keeps failing. Such a read keeps a discarded replica from closing and its node
// sick, and only a restart ends it.
func (r *Replica) escalate(ctx context.Context, cause error) {
	if !r.discarded.Load() {
		r.rebuildIfOthersAreIntact(ctx, cause)
	} else if ctx.Err() == nil {
		r.cfg.Logger.Error("the node must restart to close a replica that it cannot read", event.Disk.Attr(), "err", cause)
		r.restart()
	}
}

// givesUp reports whether a read that has waited that long must fail.
func (r *Replica) givesUp(waited time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.hasOtherVotersLocked() && (r.damage != nil || waited >= onlyCopyWait)
}

func (r *Replica) beginWait(cause error) {
	f := &r.reads
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting++
	if f.waiting == 1 {
		f.since, f.cause = time.Now(), cause
		r.cfg.Logger.Error("failed to read the replica; will retry", event.Disk.Attr(), "err", cause)
		r.cfg.Sick(cause)
	}
}

func (r *Replica) endWait() {
	f := &r.reads
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting--
	if f.waiting == 0 {
		f.cause = nil
		r.cfg.Sick(nil)
	}
}

// rebuildIfOthersAreIntact restarts the node for a rebuild, unless the group needs this replica.
// Open checks that again once the replica is closed.
func (r *Replica) rebuildIfOthersAreIntact(ctx context.Context, cause error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if !r.cfg.OthersAreIntact(ctx, r.members()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	d := damage{Reason: oneLine(cause)}
	// A disk that cannot be written either must leave the replica in service, so that the node
	// recovers when the disk does. The node is sick meanwhile, and the reader tries again.
	if r.stopped || writeJSON(r.damagePath(), d) != nil {
		return
	}
	r.damage = &d
	r.withdrawLocked(d)
	r.restart()
}

// members returns the group's members as far as this replica has applied them, or nil.
func (r *Replica) members() []group.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Machine == nil {
		return nil
	}
	members, _ := group.DecodeMembers(r.Machine.Configuration()) // there are none after an error
	return members
}

// openPatiently is open, but does not take a brief failure of the disk for damage.
func (r *Replica) openPatiently(ctx context.Context) error {
	began, pauses := time.Now(), rereadBackoff
	for {
		err := r.open(ctx, nil)
		if !fsm.Unreadable(err) || time.Since(began) >= min(damagedAfter, r.cfg.QuorumWait) || !pauses.Sleep(ctx) {
			return err
		}
	}
}
