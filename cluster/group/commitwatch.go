package group

import (
	"iter"
	"sync"
	"time"
)

// A commitWatch records whether the entries that a member appends as the leader get committed
// and applied.
type commitWatch struct {
	mu        sync.Mutex
	pending   int       // batches and barriers in flight
	waiting   time.Time // since when some have been in flight and none has succeeded
	committed time.Time // when the last one succeeded
}

func (w *commitWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending == 0 {
		w.waiting = time.Now()
	}
	w.pending++
}

func (w *commitWatch) end(committed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending--
	if committed {
		w.committed = time.Now()
		w.waiting = w.committed
	}
}

// CommitHealth describes whether a leader completes commits.
type CommitHealth struct {
	Stalled time.Duration // how long entries have waited while none was completed; 0 if none waits
	Idle    time.Duration // time since the last completed commit; 0 while entries wait
}

// CommitHealth reports on this member's commits as the leader. It is zero on any other member.
// It never waits for the disk.
func (g *Group) CommitHealth() CommitHealth {
	if !g.IsLeader() {
		return CommitHealth{}
	}
	w := &g.commitWatch
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending > 0 {
		return CommitHealth{Stalled: time.Since(w.waiting)}
	}
	return CommitHealth{Idle: time.Since(w.committed)}
}

// ProbeCommit makes a leader commit an entry without effect, whose outcome shows in CommitHealth.
// The entry is a barrier: it takes a command's way through the logs of a quorum and the queue of the
// state machine, but does not change the applied index. Reads that need the leader wait for it.
// ProbeCommit does not block.
func (g *Group) ProbeCommit() { g.repeatBarrier() }

// A probe wakes an idle group for a heartbeat timeout, and its entry stays in the log until a
// command follows. So a node probes one group at a time, however many it leads.
const (
	commitProbeEvery = time.Minute     // between two probes of a node
	commitProbeIdle  = 5 * time.Minute // without a commit, after which a group is due
)

// A CommitProber makes the idle groups that a node leads prove that they can commit. The zero
// value is ready for use by one goroutine.
type CommitProber struct{ next time.Time }

// Probe probes the group that has been idle the longest, if a probe is due. It does not block.
func (p *CommitProber) Probe(groups iter.Seq[*Group]) {
	now := time.Now()
	if now.Before(p.next) {
		return
	}
	p.next = now.Add(commitProbeEvery)
	var due *Group
	longest := commitProbeIdle
	for g := range groups {
		if idle := g.CommitHealth().Idle; idle >= longest {
			due, longest = g, idle
		}
	}
	if due != nil {
		due.ProbeCommit()
	}
}
