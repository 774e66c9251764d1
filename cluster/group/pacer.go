package group

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	maxRest   = 10 * time.Millisecond // the pause between two appends to a spare follower
	restCheck = 2 * time.Millisecond  // how often the pause checks that commits continue without it
)

// A pacer batches the appends to a spare follower: one that serves no clients, and whose last
// acknowledgement came after the others had committed the entry. Such a follower receives, syncs
// and applies many entries at a time. If a commit does need it, the commit waits for at most
// twice restCheck, and the follower is no longer spare. Pacing only delays messages, which is always safe.
type pacer struct {
	progress func() (last, commit uint64) // of the leader's log

	spare  atomic.Bool
	wanted atomic.Pointer[time.Time] // the follower serves clients until then
	wake   wait.Signal
}

// want records that the follower has forwarded a command or is reading. It does not block.
func (p *pacer) want() {
	// A read lease makes commits wait for its holder for this long.
	until := time.Now().Add(readlease.Duration)
	p.wanted.Store(&until)
	p.wake.Notify()
}

// acknowledged records that the follower has accepted req.
func (p *pacer) acknowledged(req *raft.AppendEntriesRequest) {
	if len(req.Entries) == 0 {
		return
	}
	_, commit := p.progress()
	spare := req.Entries[0].Index <= commit
	if p.spare.Swap(spare) && !spare {
		p.wake.Notify()
	}
}

func (p *pacer) mayRest() bool {
	until := p.wanted.Load()
	return p.spare.Load() && (until == nil || time.Now().After(*until))
}

// rest blocks Raft's sender after it has sent req to a spare follower, unless more entries are
// already waiting.
func (p *pacer) rest(req *raft.AppendEntriesRequest, stop <-chan struct{}) {
	if n := len(req.Entries); n == 0 || n == maxAppendEntries || !p.mayRest() {
		return
	}
	tick := time.NewTicker(restCheck)
	defer tick.Stop()
	due, _ := p.progress() // must be committed by the next check
	for checks := 0; checks < int(maxRest/restCheck) && p.mayRest(); {
		select {
		case <-p.wake:
		case <-tick.C:
			last, commit := p.progress()
			if commit < due {
				return
			}
			due, checks = last, checks+1
		case <-stop:
			return
		}
	}
}

// progress returns the last index of the log and the commit index.
func (t *transport) progress() (last, commit uint64) {
	_, last = t.tail.bounds()
	return max(last, t.tail.synced.Load()), t.committed()
}

// want keeps the appends to a follower prompt for a while.
func (t *transport) want(id raft.ServerID) {
	if p := t.pipeline(id); p != nil {
		p.pacer.want()
	}
}
