package group

import (
	"bufio"
	"cmp"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Raft syncs a follower's log once for each append. The follower therefore joins the requests that
// arrive during a sync into one append, and answers each of them with Raft's response to that append.
//
// Requests are joined only if they have the same term, and each begins at the index and term at which
// the previous one ends. A leader only extends its log during its term, so it could have sent the joined
// append itself. That includes the commit index, which is the highest of the requests: transport.clamp
// has limited it to the leader's disk, to what the holders of read leases have, and to the end of its
// own request. The joined append then passes the same checks as any other (transport.deliver).
//
// The leader learns only a term and a verdict from a reply, and takes the indexes from its own request
// (the library's pipelineDecode, and transport.acked):
//
//   - An acceptance says that the follower's log matches the leader's up to the end of the request, that
//     the request's entries are on disk, and that reads under a lease know of them. The library's
//     appendEntries accepts only after logStore.StoreLogs has returned for all new entries. All this then
//     holds up to the end of the joined append, and so for each of its requests.
//   - A refusal promises nothing about the log. It ends the pipeline, and the leader continues after the
//     last accepted entry. Refusing a request that would have succeeded alone costs only a repetition.
//   - Both count as contact in the reply's term. Raft has read that term after all the requests arrived.
//
// No request is answered before Raft has responded, so a crash during the shared sync loses nothing that
// was acknowledged. The leader gets one reply for each request, in order, and need not know of the joining.

// maxJoinedBytes limits the entries of a joined append, as counted by entryBytes. A single request
// may be larger.
const maxJoinedBytes = 4 << 20

// A joinedAppend is an append that stands for consecutive requests. The zero value has no request.
type joinedAppend struct {
	req      *raft.AppendEntriesRequest
	requests int
	bytes    int
}

// join adds next if it is the first request, or if it continues the append within the limits.
// It reports whether it has added next.
func (j *joinedAppend) join(next *raft.AppendEntriesRequest) bool {
	bytes := j.bytes
	for _, l := range next.Entries {
		bytes += entryBytes(l)
	}
	if j.req == nil {
		*j = joinedAppend{req: next, requests: 1, bytes: bytes}
		return true
	}
	end := stateAfter(j.req)
	continues := next.Term == end.term && next.PrevLogEntry == end.index && next.PrevLogTerm == end.indexTerm
	fits := len(j.req.Entries)+len(next.Entries) <= maxAppendEntries && bytes <= maxJoinedBytes
	if !continues || !fits {
		return false
	}
	j.req.Entries = append(j.req.Entries, next.Entries...)
	j.req.LeaderCommitIndex = max(end.commit, next.LeaderCommitIndex)
	j.requests++
	j.bytes = bytes
	return true
}

// An appendServer is the follower's end of an append stream. One goroutine reads the requests, and
// another writes the replies. Raft has at most one append of the stream at a time. The reader passes
// a request on itself if Raft has none, and Raft responds directly to the writer. A lone request
// therefore wakes no more goroutines than if one of them did both jobs.
type appendServer struct {
	t         *transport
	responses chan raft.RPCResponse
	drained   chan struct{} // closed when there is nothing more to answer

	mu      sync.Mutex
	changed sync.Cond    // signals the writer's changes of the fields below
	active  int          // number of requests in the append that Raft has or that is being answered
	waiting joinedAppend // follows the active append; empty if there is no active one
	err     error        // why the writer has stopped
}

// serveAppends serves an append stream, and returns why it ended.
func (t *transport) serveAppends(conn io.ReadWriteCloser, leader cluster.NodeID) error {
	s := &appendServer{t: t, responses: make(chan raft.RPCResponse, 1), drained: make(chan struct{})}
	s.changed.L = &s.mu
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := s.answer(bufio.NewWriter(conn)); err != nil {
			s.fail(err)
			_ = conn.Close() // interrupts the reader
		}
	})
	readErr := s.read(bufio.NewReaderSize(conn, appendStreamBuffer), leader)
	s.drain()
	writer.Wait()
	return cmp.Or(s.err, readErr)
}

// read receives requests until the stream ends.
func (s *appendServer) read(r *bufio.Reader, leader cluster.NodeID) error {
	for {
		req, err := readAppend(r, leader)
		if err != nil {
			return err
		}
		active, err := s.admit(req)
		if err != nil {
			return err
		}
		if active && !s.deliver(req) {
			return io.EOF
		}
	}
}

// admit makes req the active append, which the caller must deliver, or joins it to the waiting append.
// It blocks while neither is possible, so a stalled follower holds only two appends and one request.
func (s *appendServer) admit(req *raft.AppendEntriesRequest) (active bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.err == nil {
		if s.active == 0 {
			s.active = 1
			return true, nil
		}
		if s.waiting.join(req) {
			return false, nil
		}
		s.changed.Wait()
	}
	return false, s.err
}

func (s *appendServer) deliver(req *raft.AppendEntriesRequest) bool {
	return s.t.deliver(raft.RPC{Command: req, RespChan: s.responses})
}

// answer replies to the requests of each active append, and then delivers the waiting append.
func (s *appendServer) answer(w *bufio.Writer) error {
	for {
		var response raft.RPCResponse
		select {
		case response = <-s.responses:
		case <-s.drained:
			return nil
		case <-s.t.stop:
			return io.EOF
		}
		resp, ok := response.Response.(*raft.AppendEntriesResponse)
		if !ok || response.Error != nil {
			return io.EOF // the leader repeats the request outside a pipeline, and gets the error
		}
		if err := writeReplies(w, resp, s.activeRequests()); err != nil {
			return err
		}
		next := s.advance()
		if mutation.JoinedSyncs.Broken() && next.requests > 1 {
			s.responses <- response
			s.t.deliver(raft.RPC{Command: next.req, RespChan: make(chan raft.RPCResponse, 1)})
			continue
		}
		if next.req != nil && !s.deliver(next.req) {
			return io.EOF
		}
	}
}

func (s *appendServer) activeRequests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active
}

// advance makes the waiting append the active one, and returns it.
func (s *appendServer) advance() joinedAppend {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.waiting
	s.waiting = joinedAppend{}
	s.active = next.requests
	s.changed.Signal()
	return next
}

// fail records that the writer has stopped. No request is admitted afterwards.
func (s *appendServer) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	s.changed.Signal()
}

// drain lets the writer finish the admitted requests, and then ends it. The end of the stream may
// start an election (fastelection.go), which a later append of the old leader would disturb.
func (s *appendServer) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.active > 0 && s.err == nil {
		s.changed.Wait()
	}
	close(s.drained)
}
