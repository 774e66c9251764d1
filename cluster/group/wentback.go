package group

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
	"github.com/hawserfs/hawser/internal/event"
)

// A log that returns to an earlier state, as with a snapshot of its machine, is intact in itself.
// But no log ever loses a committed entry, and each member sees some of what the others have: a
// leader from its followers' replies, and a follower from its leader's commit index, which never
// exceeds that leader's disk. A leader that meets a shorter log tells its member, which then
// abstains like any other that has lost entries (catchup.go).
//
// The notice travels in the field Leader of an append. The library has replaced that field by the
// header's Addr, and reads it only if that is empty.

const wentBackMagic = "\x00went back\x00"

// logLengths holds, for each other member, the index up to which it is known to have had the
// committed entries on its disk. The zero value knows nothing.
type logLengths struct {
	mu    sync.Mutex
	known map[raft.ServerID]uint64
}

func (l *logLengths) get(id raft.ServerID) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known[id]
}

func (l *logLengths) raise(id raft.ServerID, committed uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known == nil {
		l.known = map[raft.ServerID]uint64{}
	}
	l.known[id] = max(l.known[id], committed)
}

// sendAppend sends an append outside a pipeline. If the member rejects it with a log that went back,
// sendAppend repeats it with a notice. A pipeline ends at its first rejection, so the notice precedes
// every repair of a log, also one by a snapshot.
func (t *transport) sendAppend(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	had := t.lengths.get(id) // first, because the reply may be older than a later value
	err := t.NetworkTransport.AppendEntries(id, addr, req, resp)
	if err != nil || resp.Success || resp.Term > req.Term || resp.LastLog >= had {
		return err
	}
	marked := *req
	marked.Leader = encodeWentBack(had) //lint:ignore SA1019 the notice needs a field that the library no longer uses
	return t.NetworkTransport.AppendEntries(id, addr, &marked, resp)
}

func encodeWentBack(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(wentBackMagic), index)
}

func decodeWentBack(b []byte) (index uint64, ok bool) {
	b, ok = bytes.CutPrefix(b, []byte(wentBackMagic))
	if !ok || len(b) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}

// receiveLengths learns from an append what its sender has, and whether this member's log went back.
func (t *transport) receiveLengths(req *raft.AppendEntriesRequest) error {
	t.lengths.raise(raft.ServerID(req.ID), req.LeaderCommitIndex)
	index, ok := decodeWentBack(req.Leader) //lint:ignore SA1019 as in sendAppend
	if !ok || t.votes.loss.Load() != nil {
		return nil
	}
	loss := disklog.Loss{Reason: "its log went back to an earlier state, as after a return to a snapshot", Index: index, Term: req.Term}
	if err := disklog.RecordLoss(t.logDir, loss); err != nil {
		return fmt.Errorf("failed to record that the Raft log went back: %w", err)
	}
	t.logger.Error("the Raft log went back to an earlier state; restoring it from the leader", event.Node.Attr(), "had", index)
	t.votes.loss.Store(&loss)
	t.lost.Notify()
	return nil
}

// checkHistory refuses an append that would replace an entry which this member has applied. Only a
// leader that was elected by a member whose log went back sends one. Raft would overwrite the log
// and leave the state as it is, so that this replica would differ from the others unnoticed. The
// member keeps both instead, and refuses all requests until it stops.
func (t *transport) checkHistory(req *raft.AppendEntriesRequest) error {
	if req.Term < t.votes.term.Load() {
		return nil // a deposed leader's entries may conflict, and Raft rejects them
	}
	applied := t.applied.index.Load()
	for _, theirs := range req.Entries {
		if theirs.Index > applied {
			break
		}
		var ours raft.Log
		err := t.log.GetLog(theirs.Index, &ours)
		if err == nil && ours.Term != theirs.Term {
			err = fmt.Errorf("this node applied entries %d to %d, which the leader %s lacks, as after another node returned to a snapshot: "+
				"keep its node.data, and see docs/recovery.md#a-node-returned-to-a-snapshot", theirs.Index, applied, req.ID)
			t.logger.Error("the leader lacks changes that this node has applied; it no longer follows that leader", event.Node.Attr(), "err", err)
			t.forked.Store(&err)
			return err
		}
	}
	return nil
}

// forkError returns the error of checkHistory, once there has been one.
func (t *transport) forkError() error {
	if err := t.forked.Load(); err != nil {
		return *err
	}
	return nil
}
