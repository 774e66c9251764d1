package group

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/wait"
)

// These bound the suppression of requests that carry nothing new. Such a request is sent anyway
// after maxQuiet, or if it comes within minQuiet of a suppressed one. The latter is needed
// because a leadership transfer polls the follower in a loop, which only a full pipeline slows
// down.
const (
	maxQuiet = 25 * time.Millisecond
	minQuiet = time.Millisecond
)

// A pipeline carries Raft's requests to one follower. It differs from the library's in five ways.
//
// It cannot deadlock. The library's pipeline passes each reply to a consumer before it accepts
// the next request, and Raft's consumer stops at the first unsuccessful reply. A sender that is
// in the pipeline at that moment would block forever, so the follower would receive nothing more
// and the member could not shut down. This pipeline therefore closes itself after such a reply.
//
// It sends the commit index promptly. The library sends it with the next entries or after a
// pause, and a pause as short as followers need would keep every idle leader busy. Instead,
// notifyCommit sends it at once to a follower that forwarded a command or requested a read
// index, and transport.announce sends it to all followers shortly afterwards.
//
// It suppresses a request without entries that repeats the previous one. No reply is fabricated,
// so the leader's lease counts only the follower's real replies, including those to heartbeats,
// which use their own connection.
//
// It batches the entries for a follower that nobody waits for (pacer.go).
//
// It repeats the acknowledgement of an uncommitted entry, which Raft may have ignored
// (repeatAcknowledgement).
type pipeline struct {
	inner        appender
	header       raft.RPCHeader // of this leader's requests
	clamp        func(*raft.AppendEntriesRequest)
	commit       func(term uint64) uint64         // see transport.committedIn
	acked        func(*raft.AppendEntriesRequest) // the follower accepted the request
	closed       func(*pipeline)
	quiet        time.Duration // time after which a request is sent even if it carries nothing new
	out          chan raft.AppendFuture
	commitWanted wait.Signal // asks for the commit index to be sent
	stop         chan struct{}
	once         sync.Once

	// quiesce may block while the follower needs nothing, and reports whether it did.
	quiesce   func(followerState, chan<- raft.AppendFuture) bool
	idleAfter time.Duration // idle time before quiesce is called; 0 means never
	idleSince time.Time     // zero while busy; for Raft's replication goroutine only

	pacer pacer

	flying    atomic.Int32  // number of requests in flight
	noticed   atomic.Uint64 // the commit index that a commitNotice has carried
	commitDue atomic.Bool   // the commit index is due once no request is in flight

	mu           sync.Mutex    // held while sending
	last         followerState // the follower's state after the last request
	lastAt       time.Time
	suppressedAt time.Time // when a request was last suppressed
}

// A followerState is what a follower knows after it has accepted a request.
type followerState struct{ term, index, indexTerm, commit uint64 }

// open starts a pipeline whose settings are filled in.
func (p *pipeline) open() *pipeline {
	p.out, p.commitWanted, p.stop = make(chan raft.AppendFuture), wait.NewSignal(), make(chan struct{})
	p.pacer.wake = wait.NewSignal()
	go p.pump()
	go p.commitLoop()
	return p
}

// AppendEntries sends a request if it has entries or a new commit index. The last request need
// not be repeated, even if it is unanswered: the follower receives a pipeline's requests in
// order, and a lost or rejected one ends the pipeline, after which Raft resends what is missing.
// It returns no future, because Raft takes the replies only from Consumer.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.clamp(req)
	if p.idle(req) && p.quiesce(stateAfter(req), p.out) {
		p.idleSince = time.Time{}
		return nil, nil
	}
	err := p.send(req)
	if err == nil {
		p.pacer.rest(req, p.stop)
	}
	return nil, err
}

// send sends req unless it is suppressed.
func (p *pipeline) send(req *raft.AppendEntriesRequest) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	s := stateAfter(req)
	if len(req.Entries) == 0 && s == p.last && now.Sub(p.lastAt) < p.quiet && now.Sub(p.suppressedAt) >= minQuiet {
		p.suppressedAt = now
		return nil
	}
	p.last, p.lastAt = s, now
	p.flying.Add(1)
	return p.inner.send(req)
}

// idle reports whether the follower has known everything in req for idleAfter.
func (p *pipeline) idle(req *raft.AppendEntriesRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := stateAfter(req); len(req.Entries) > 0 || s != p.last || s.commit != s.index || p.flying.Load() > 0 {
		p.idleSince = time.Time{}
		return false
	}
	if p.idleSince.IsZero() {
		p.idleSince = time.Now()
	}
	return p.idleAfter > 0 && time.Since(p.idleSince) >= p.idleAfter
}

// request returns the append without entries after which a follower knows s.
func (s followerState) request(header raft.RPCHeader) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: header, Term: s.term, PrevLogEntry: s.index, PrevLogTerm: s.indexTerm, LeaderCommitIndex: s.commit}
}

// stateAfter returns what a follower knows after it has accepted req.
func stateAfter(req *raft.AppendEntriesRequest) followerState {
	s := followerState{term: req.Term, index: req.PrevLogEntry, indexTerm: req.PrevLogTerm, commit: req.LeaderCommitIndex}
	if n := len(req.Entries); n > 0 {
		s.index, s.indexTerm = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	return s
}

// notifyCommit sends the commit index to the follower if it has advanced. It does not block.
func (p *pipeline) notifyCommit() {
	p.commitWanted.Notify()
}

// commitLoop serves notifyCommit until the pipeline is closed.
func (p *pipeline) commitLoop() {
	for {
		select {
		case <-p.commitWanted:
			p.sendCommit()
		case <-p.stop:
			return
		}
	}
}

// sendCommit sends an empty append with the current commit index. It is deferred while requests
// are in flight, because only a few may be, and the next one with entries carries the index too.
// Errors are ignored, since Raft's own sender sees them as well.
func (p *pipeline) sendCommit() {
	p.commitDue.Store(true)
	if p.flying.Load() > 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// Other followers may have committed entries that this one has not been sent. Raft may already
	// have built their request with an older commit index, so the index stays due until its reply.
	commit := p.commit(p.last.term)
	p.commitDue.Store(commit > p.last.index)
	if commit = min(commit, p.last.index); commit <= p.last.commit {
		return
	}
	p.last.commit, p.lastAt = commit, time.Now()
	p.flying.Add(1)
	_ = p.inner.send(p.last.request(p.header))
}

// pump forwards replies to Raft, in order, until one is unsuccessful or the pipeline is closed.
func (p *pipeline) pump() {
	defer p.inner.Close()
	for accepted := true; accepted; {
		f := p.inner.receive(p.stop)
		if f == nil {
			return
		}
		if accepted = f.Error() == nil && f.Response().Success; accepted {
			p.pacer.acknowledged(f.Request())
			p.acked(f.Request())
			f = repeatAcknowledgement(f)
		}
		if p.flying.Add(-1) == 0 && p.commitDue.Load() {
			p.notifyCommit()
		}
		select {
		case p.out <- f:
		case <-p.stop:
			return
		}
	}
}

// repeatAcknowledgement turns the acceptance of an empty append into that of the preceding entry, if
// that entry is uncommitted and of the leader's term. It returns any other acceptance unchanged.
//
// Raft sends a configuration before it starts to count the acknowledgements of a voter which that
// configuration promotes, and it takes match indexes only from requests with entries. If the commit
// needs an acknowledgement that came in between, the configuration would stay uncommitted until the
// next entry. An idle group has no next entry, so its membership could not change any more.
//
// The follower has compared the entry's index and term with its log. It received the entries of this
// term as a follower, so they are on its disk. An entry of an earlier term may be in its tail (tail.go).
func repeatAcknowledgement(accepted raft.AppendFuture) raft.AppendFuture {
	req := accepted.Request()
	awaitsCommit := req.PrevLogTerm == req.Term && req.PrevLogEntry > req.LeaderCommitIndex
	if len(req.Entries) > 0 || !awaitsCommit {
		return accepted
	}
	repeated := &raft.AppendEntriesRequest{Term: req.Term, Entries: []*raft.Log{{Index: req.PrevLogEntry, Term: req.PrevLogTerm}}}
	return &appendCall{req: repeated, resp: *accepted.Response(), sent: accepted.Start()}
}

// Consumer returns the channel of replies.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

// Close closes the pipeline and its connection.
func (p *pipeline) Close() error {
	p.once.Do(func() {
		close(p.stop)
		p.closed(p)
	})
	return p.inner.Close()
}
