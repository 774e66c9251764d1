package group

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// The messages of an append stream consist of uvarints, and of bytes that follow their length:
//
//	request  term  previous-index  previous-term  commit-index  count  entry...
//	entry    term  type  time-in-ns  len data  len extensions
//	reply    term  accepted
//
// The entries follow the previous index without gaps. The sender is known from the connection.

var errMalformedAppend = errors.New("malformed message in an append stream")

func writeUvarints(w *bufio.Writer, values ...uint64) {
	b := w.AvailableBuffer()
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	_, _ = w.Write(b) // Flush returns the error
}

func readUvarints(r *bufio.Reader, values ...*uint64) (err error) {
	for _, v := range values {
		if *v, err = binary.ReadUvarint(r); err != nil {
			return err
		}
	}
	return nil
}

// readBytes reads a length and that many bytes.
func readBytes(r *bufio.Reader) ([]byte, error) {
	size, err := binary.ReadUvarint(r)
	if err != nil || size == 0 {
		return nil, err
	}
	if size > cluster.MaxCommand {
		return nil, errMalformedAppend
	}
	b := make([]byte, size)
	_, err = io.ReadFull(r, b)
	return b, err
}

// writeAppend writes and flushes a request.
func writeAppend(w *bufio.Writer, req *raft.AppendEntriesRequest) error {
	writeUvarints(w, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, uint64(len(req.Entries)))
	for _, l := range req.Entries {
		var appended uint64
		if !l.AppendedAt.IsZero() {
			appended = uint64(l.AppendedAt.UnixNano())
		}
		writeUvarints(w, l.Term, uint64(l.Type), appended)
		for _, field := range [][]byte{l.Data, l.Extensions} {
			writeUvarints(w, uint64(len(field)))
			_, _ = w.Write(field)
		}
	}
	return w.Flush()
}

// readAppend reads a request of leader.
func readAppend(r *bufio.Reader, leader cluster.NodeID) (*raft.AppendEntriesRequest, error) {
	req := &raft.AppendEntriesRequest{RPCHeader: headerOf(leader)}
	var count uint64
	if err := readUvarints(r, &req.Term, &req.PrevLogEntry, &req.PrevLogTerm, &req.LeaderCommitIndex, &count); err != nil {
		return nil, err
	}
	if count > maxAppendEntries {
		return nil, errMalformedAppend
	}
	req.Entries = make([]*raft.Log, count)
	for i := range req.Entries {
		var err error
		if req.Entries[i], err = readEntry(r, req.PrevLogEntry+1+uint64(i)); err != nil {
			return nil, err
		}
	}
	return req, nil
}

func readEntry(r *bufio.Reader, index uint64) (l *raft.Log, err error) {
	l = &raft.Log{Index: index}
	var kind, appended uint64
	if err := readUvarints(r, &l.Term, &kind, &appended); err != nil {
		return nil, err
	}
	if kind > math.MaxUint8 {
		return nil, errMalformedAppend
	}
	if l.Type = raft.LogType(kind); appended != 0 {
		l.AppendedAt = time.Unix(0, int64(appended))
	}
	if l.Data, err = readBytes(r); err != nil {
		return nil, err
	}
	l.Extensions, err = readBytes(r)
	return l, err
}

// writeReplies answers count requests with the fields of resp that Raft uses in a pipeline, and flushes.
func writeReplies(w *bufio.Writer, resp *raft.AppendEntriesResponse, count int) error {
	var accepted uint64
	if resp.Success {
		accepted = 1
	}
	for range count {
		writeUvarints(w, resp.Term, accepted)
	}
	return w.Flush()
}

func readReply(r *bufio.Reader) (resp raft.AppendEntriesResponse, err error) {
	var accepted uint64
	if err := readUvarints(r, &resp.Term, &accepted); err != nil {
		return raft.AppendEntriesResponse{}, err
	}
	resp.Success = accepted == 1
	return resp, nil
}

// headerOf returns the header of the requests that Raft sends on a node.
func headerOf(node cluster.NodeID) raft.RPCHeader {
	name := []byte(node)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: name, Addr: name}
}
