package group

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A transport is Raft's network transport with what this package adds: commit
// indexes that are on the leader's disk and soon with the followers, a settled log
// before entries are acknowledged, and pipelines that cannot get stuck.
type transport struct {
	*raft.NetworkTransport
	log       *logStore
	tail      *tailLog
	pins      *retention
	votes     *voteStore
	gate      *leaseGate
	idle      *quiescer     // nil without Config.Heartbeats
	heartbeat time.Duration // after which a follower misses the leader
	state     atomic.Pointer[func() raft.RaftState]
	commit    atomic.Pointer[func() uint64]

	answerHeartbeat func(raft.RPC) // Raft's handler

	rpcs    chan raft.RPC // to Raft's main goroutine
	stop    chan struct{}
	stopped chan struct{}
	once    sync.Once

	delay     time.Duration // between a commit and its announcement
	announced atomic.Bool   // one is under way
	herald    *time.Timer

	mu        sync.Mutex
	pipelines map[raft.ServerID]*pipeline // open ones, by follower
	heard     map[raft.ServerID]heard     // what followers without one have taken
}

// heard is what a follower has taken outside of a pipeline.
type heard struct {
	said
	head raft.AppendEntriesRequest
}

func newTransport(n *raft.NetworkTransport, log *logStore, votes *voteStore, heartbeat, delay time.Duration) *transport {
	t := &transport{
		NetworkTransport: n, log: log, tail: log.tail, pins: &log.pins, votes: votes, heartbeat: heartbeat, delay: delay,
		rpcs: make(chan raft.RPC), stop: make(chan struct{}), stopped: make(chan struct{}),
		pipelines: make(map[raft.ServerID]*pipeline), heard: make(map[raft.ServerID]heard),
	}
	t.herald = time.AfterFunc(time.Hour, t.tellAll)
	t.herald.Stop()
	go t.forward()
	return t
}

// Consumer returns the channel of other members' requests.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// forward hands other members' requests to Raft.
func (t *transport) forward() {
	defer close(t.stopped)
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case <-t.stop:
			return
		}
		if refusal := t.votes.refuseOldTerm(rpc); refusal != nil {
			rpc.Respond(refusal, nil)
			continue
		}
		if err := t.votes.admit(rpc); err != nil {
			reject(rpc, err)
			continue
		}
		switch req := rpc.Command.(type) {
		case *raft.InstallSnapshotRequest:
			resp, err := t.receiveSnapshot(req, rpc.Reader)
			if errors.Is(err, ErrClosed) {
				return // the library may still be reading the snapshot
			}
			respond(rpc, resp, err)
			continue
		case *raft.AppendEntriesRequest:
			if err := t.prepareAppend(req); err != nil {
				reject(rpc, err)
				continue
			}
		}
		select {
		case t.rpcs <- rpc:
		case <-t.stop:
			return
		}
	}
}

// prepareAppend runs before Raft sees an append. It makes the tail of the log durable,
// because Raft acknowledges the entries that it already has without storing them. It
// verifies checksums, because Raft removes conflicting entries before it stores new ones.
func (t *transport) prepareAppend(req *raft.AppendEntriesRequest) error {
	if len(req.Entries) > 0 && t.tail.pending() && on(ruleSettle) {
		if err := t.tail.settle(nil); err != nil {
			return fmt.Errorf("failed to write the tail of the Raft log: %w", err)
		}
	}
	t.log.skipCompacted(req)
	return checkSeals(req.Entries)
}

// reject answers a request with an error.
func reject(rpc raft.RPC, err error) { respond(rpc, nil, err) }

// respond answers a request. A snapshot's data must be consumed first.
func respond(rpc raft.RPC, resp any, err error) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader)
	}
	rpc.Respond(resp, err)
}

// SetHeartbeatHandler sets what answers heartbeats aside of Raft's main
// goroutine. It raises the term and makes a leader a follower. If that came
// while the main goroutine gives new entries their term, they would be entries
// of another leader's term, so a member that does not follow answers in the
// main goroutine, unless that is stuck.
func (t *transport) SetHeartbeatHandler(answer func(raft.RPC)) {
	t.answerHeartbeat = answer
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if state := t.state.Load(); state != nil && (*state)() != raft.Follower {
			patience := time.NewTimer(t.heartbeat / 2)
			defer patience.Stop()
			select {
			case t.rpcs <- rpc:
				return
			case <-t.stop:
				return
			case <-patience.C:
			}
		}
		if err := t.votes.tryTerm(rpc.Command.(*raft.AppendEntriesRequest).Term); err != nil {
			reject(rpc, err)
			return
		}
		answer(rpc)
	})
}

// AppendEntries sends a request to a member and waits for the answer.
func (t *transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.idle != nil && says(req).index == 0 && t.idle.holdHeartbeat(id, req.Term) {
		// Raft no longer uses the result, but would log an error.
		*resp = raft.AppendEntriesResponse{}
		return nil
	}
	t.clamp(req)
	err := t.NetworkTransport.AppendEntries(id, addr, req, resp)
	if err == nil && resp.Success {
		t.took(id, req)
		t.acked(id, req)
	}
	return err
}

// acked records that a follower accepted a request.
func (t *transport) acked(id raft.ServerID, req *raft.AppendEntriesRequest) {
	t.gate.acknowledge(id, req)
	t.pins.advance(id, says(req).index)
}

// took notes what a follower has taken outside of a pipeline.
func (t *transport) took(id raft.ServerID, req *raft.AppendEntriesRequest) {
	s := says(req)
	if s.index == 0 { // a heartbeat
		return
	}
	t.mu.Lock()
	t.heard[id] = heard{s, head(req)}
	t.mu.Unlock()
}

// clamp takes back the commit index of a request to what is on this leader's
// disk, to what lease holders have, and to what the follower has with this request:
// what its log has behind
// that may be of a dead term. Requests have one goroutine each that may change
// them.
func (t *transport) clamp(req *raft.AppendEntriesRequest) {
	if synced := t.tail.synced.Load(); req.LeaderCommitIndex > synced && on(ruleClamp) {
		req.LeaderCommitIndex = synced
	}
	req.LeaderCommitIndex = t.gate.limit(min(req.LeaderCommitIndex, says(req).index))
}

// AppendEntriesPipeline opens a pipeline to a member. Raft does so when a request
// outside of one has succeeded.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, addr)
	if err != nil {
		return nil, err
	}
	return t.open(id, inner), nil
}

// open opens a pipeline, and tells what was committed since that request.
func (t *transport) open(id raft.ServerID, inner raft.AppendPipeline) *pipeline {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.heard[id]
	delete(t.heard, id)
	p := (&pipeline{
		AppendPipeline: inner, clamp: t.clamp, commit: t.committed, quiet: min(maxQuiet, t.heartbeat/40),
		last: h.said, head: h.head, idleAfter: t.heartbeat,
		quiesce: func(s said, replies chan<- raft.AppendFuture) bool {
			return t.idle != nil && t.idle.holdReplication(id, s, replies)
		},
		acked: func(req *raft.AppendEntriesRequest) { t.acked(id, req) },
		closed: func(p *pipeline) {
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.pipelines[id] == p {
				delete(t.pipelines, id)
			}
		},
	}).open()
	t.pipelines[id] = p
	p.tell()
	return p
}

// committed returns the index up to which entries are committed as far as this
// member knows.
func (t *transport) committed() uint64 {
	if commit := t.commit.Load(); commit != nil {
		return (*commit)()
	}
	return 0
}

// tell tells a member the commit index soon, if it is a follower of this leader.
func (t *transport) tell(id raft.ServerID) {
	t.mu.Lock()
	p := t.pipelines[id]
	t.mu.Unlock()
	if p != nil {
		p.tell()
	}
}

// announce has all followers told the commit index before long, so that one
// telling serves many commits. It does not wait.
func (t *transport) announce() {
	if state := t.state.Load(); state != nil && (*state)() == raft.Leader && t.announced.CompareAndSwap(false, true) {
		t.herald.Reset(t.delay)
	}
}

// tellAll tells every follower the commit index.
func (t *transport) tellAll() {
	t.announced.Store(false) // first: what is committed from now on needs another
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pipelines {
		p.tell()
	}
}

// Close ends the transport and its connections.
func (t *transport) Close() error {
	t.herald.Stop()
	err := t.NetworkTransport.Close()
	t.once.Do(func() { close(t.stop) })
	<-t.stopped
	return err
}
