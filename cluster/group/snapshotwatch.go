package group

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// Raft's main goroutine reads a snapshot from the network, and meanwhile neither votes nor
// campaigns. If the sender froze, the other voters could then lack a quorum for as long as it
// stays frozen. So the receiver closes the sender's connections when the data stops. A new transfer
// starts from the beginning, so the receiver is more patient while heartbeats show that the sender
// still leads. It counts checks instead of time, so a pause of its own aborts nothing.

const (
	snapshotChecksPerTimeout = 2 // checks in a heartbeat timeout
	silentSnapshotChecks     = 3 // without data or heartbeats, after which a transfer is aborted
)

// An incomingSnapshot is the data of a snapshot, with the signs of life of its sender.
type incomingSnapshot struct {
	data io.Reader
	term uint64

	reads      atomic.Uint64 // incremented before and after each read, so it is odd during one
	heartbeats atomic.Uint64
}

// Read reads from the sender's connection.
func (in *incomingSnapshot) Read(p []byte) (int, error) {
	in.reads.Add(1)
	defer in.reads.Add(1)
	return in.data.Read(p)
}

// watchSnapshot returns a reader for a snapshot's data that fails if the sender stalls. The caller
// holds t.turn, and calls stop when it has answered the request.
func (t *transport) watchSnapshot(req *raft.InstallSnapshotRequest, data io.Reader) (_ io.Reader, stop func()) {
	in := &incomingSnapshot{data: data, term: req.Term}
	t.incoming.Store(in)
	done := make(chan struct{})
	go func() {
		if in.stalls(t.heartbeat/snapshotChecksPerTimeout, done) {
			t.logger.Warn("aborting a Raft snapshot, because its sender has stalled", "sender", string(req.ID))
			t.layer.closeFrom(cluster.NodeID(req.ID))
		}
	}()
	return in, func() {
		t.incoming.Store(nil)
		close(done)
	}
}

// stalls returns true as soon as the transfer must be aborted, and false when done is closed.
func (in *incomingSnapshot) stalls(interval time.Duration, done <-chan struct{}) bool {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	patience := max(int(transportTimeout/interval), silentSnapshotChecks)
	var lastReads, lastHeartbeats uint64
	for blocked, silent := 0, 0; blocked < patience && silent < silentSnapshotChecks; {
		select {
		case <-ticker.C:
		case <-done:
			return false
		}
		reads, heartbeats := in.reads.Load(), in.heartbeats.Load()
		switch {
		case reads != lastReads || reads%2 == 0: // between reads, the receiver waits for its own disk
			blocked, silent = 0, 0
		case heartbeats != lastHeartbeats:
			blocked, silent = blocked+1, 0
		default:
			blocked, silent = blocked+1, silent+1
		}
		lastReads, lastHeartbeats = reads, heartbeats
	}
	return true
}

// noteHeartbeat records a heartbeat of the leader of term.
func (t *transport) noteHeartbeat(term uint64) {
	if in := t.incoming.Load(); in != nil && in.term == term {
		in.heartbeats.Add(1)
	}
}

// A leaderSnapshot is the data of a snapshot that is being sent. It fails once its sender no
// longer leads, because the receiver is then needed for an election.
type leaderSnapshot struct {
	data io.Reader
	t    *transport
	term uint64
}

// Read reads the archive.
func (s leaderSnapshot) Read(p []byte) (int, error) {
	state := s.t.state.Load()
	if s.t.votes.term.Load() > s.term || state != nil && (*state)() != raft.Leader {
		return 0, raft.ErrLeadershipLost
	}
	return s.data.Read(p)
}
