package group

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// A leader may not know how far a follower's log reaches, for example after a lost
// reply. hashicorp/raft then fails in three ways, and each can stop a group permanently:
//
//   - It rejects an append whose previous entry is only in the follower's snapshot.
//   - It installs a snapshot that the follower already has, and so goes back in time.
//   - After installing a snapshot that ends within the log, it still counts the entries
//     that it removed, and rejects every append.
//
// The transport therefore adapts these requests before the library sees them.

// skipCompacted removes the part of a request that the log no longer holds. The state
// machine has those entries, so they are committed, and every leader whose term the
// library accepts has the same ones.
func (s *logStore) skipCompacted(req *raft.AppendEntriesRequest) {
	durable, first := s.durable.Load(), s.first.Load()
	if req.PrevLogEntry > durable || first != 0 && req.PrevLogEntry >= first {
		return
	}
	req.PrevLogEntry, req.PrevLogTerm = 0, 0 // the library does not compare entry 0
	for len(req.Entries) > 0 && req.Entries[0].Index <= durable {
		req.Entries = req.Entries[1:]
	}
}

// receiveSnapshot installs a snapshot, or only acknowledges it if this member already
// has its entries. It returns when the library has finished, so that the next request
// is compared with the new state.
func (t *transport) receiveSnapshot(req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	probe := &raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm,
	}
	t.log.skipCompacted(probe)
	has, err := t.callRaft[raft.AppendEntriesResponse](raft.RPC{Command: probe})
	if err != nil {
		return nil, err
	}
	if has.Success || has.Term > req.Term {
		// The leader counts what is acknowledged as durable.
		return &raft.InstallSnapshotResponse{RPCHeader: has.RPCHeader, Term: has.Term, Success: has.Success}, t.tail.settle(nil)
	}
	if has.LastLog >= req.LastLogIndex {
		if err := t.truncateFor(req); err != nil {
			return nil, fmt.Errorf("cannot remove the log entries that conflict with the snapshot: %w", err)
		}
	}
	return t.callRaft[raft.InstallSnapshotResponse](raft.RPC{Command: req, Reader: data})
}

// logPlaceholder is the type of the entries that truncateFor passes through the library.
// They are never stored or sent.
const logPlaceholder raft.LogType = 0xff

// truncateFor removes the entry that conflicts with a snapshot's last one, and all after
// it. These can never be committed. Earlier ones may be, so they stay until the snapshot
// is installed.
//
// The library truncates only while it appends. The first placeholder causes the conflict,
// and the second tells the library where the log ends now.
func (t *transport) truncateFor(snapshot *raft.InstallSnapshotRequest) error {
	var last raft.Log
	switch err := t.log.GetLog(snapshot.LastLogIndex-1, &last); {
	case errors.Is(err, raft.ErrLogNotFound):
		last = raft.Log{} // the library then uses the position of the state machine
	case err != nil:
		return err
	}
	resp, err := t.callRaft[raft.AppendEntriesResponse](raft.RPC{Command: &raft.AppendEntriesRequest{
		RPCHeader: snapshot.RPCHeader, Term: snapshot.Term,
		Entries: []*raft.Log{
			{Type: logPlaceholder, Index: snapshot.LastLogIndex, Term: snapshot.LastLogTerm},
			{Type: logPlaceholder, Index: last.Index, Term: last.Term},
		},
	}})
	if err == nil && !resp.Success {
		err = errors.New("the log is unreadable, or a new term has begun")
	}
	return err
}

// callRaft passes a request to the library's main goroutine and waits for the response.
func (t *transport) callRaft[Response raft.AppendEntriesResponse | raft.InstallSnapshotResponse](rpc raft.RPC) (*Response, error) {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	select {
	case t.rpcs <- rpc:
	case <-t.stop:
		return nil, ErrClosed
	}
	return t.awaitResponse[Response](responses)
}

// awaitResponse waits for the response to a request that was passed to the library.
func (t *transport) awaitResponse[Response raft.AppendEntriesResponse | raft.InstallSnapshotResponse](responses <-chan raft.RPCResponse) (*Response, error) {
	select {
	case r := <-responses:
		resp, _ := r.Response.(*Response)
		return resp, r.Error
	case <-t.stop:
		return nil, ErrClosed
	}
}
