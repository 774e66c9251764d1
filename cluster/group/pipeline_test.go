package group

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// acceptance returns the reply to a request that the follower accepted.
func acceptance() raft.AppendFuture {
	return &appendCall{req: &raft.AppendEntriesRequest{}, resp: raft.AppendEntriesResponse{Success: true}}
}

// A strictPipeline takes a request only when its last answer was consumed, as
// the library's does. It refuses every request.
type strictPipeline struct {
	done    chan raft.AppendFuture
	closed  chan struct{}
	closing func()
}

func newStrictPipeline() strictPipeline {
	closed := make(chan struct{})
	return strictPipeline{make(chan raft.AppendFuture), closed, sync.OnceFunc(func() { close(closed) })}
}

func (s strictPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	select {
	case s.done <- &appendCall{}:
		return nil, nil
	case <-s.closed:
		return nil, raft.ErrPipelineShutdown
	}
}
func (s strictPipeline) Consumer() <-chan raft.AppendFuture { return s.done }
func (s strictPipeline) Close() error                       { s.closing(); return nil }

// testPipeline opens a pipeline of a leader whose entries are committed and on
// disk up to 12.
func testPipeline(inner raft.AppendPipeline, quiet time.Duration) *pipeline {
	t := &transport{tail: &tailLog{}}
	t.tail.synced.Store(12)
	return (&pipeline{
		inner: libraryPipeline{inner}, header: headerOf("n1"), acked: func(*raft.AppendEntriesRequest) {}, quiet: quiet, clamp: t.clamp, pacer: pacer{progress: t.progress},
		commit: func(uint64) uint64 { return 12 }, closed: func(*pipeline) {},
	}).open()
}

// Raft stops consuming replies at the first refusal, but may still be sending.
func TestPipelineReleasesItsSenderAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPipeline(newStrictPipeline(), 0)
		defer p.Close()
		go func() { <-p.Consumer() }()
		if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, nil); err == nil {
			t.Fatal("the pipeline took a request after a refusal")
		}
	})
}

// A wire counts what is sent.
type wire struct {
	strictPipeline
	mu   sync.Mutex
	sent []raft.AppendEntriesRequest
}

// accept replies to a request, and consumes the reply as Raft does.
func (w *wire) accept(p *pipeline) {
	w.done <- acceptance()
	<-p.Consumer()
}

func (w *wire) requests() []raft.AppendEntriesRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.sent)
}

func (w *wire) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	w.mu.Lock()
	w.sent = append(w.sent, *req)
	w.mu.Unlock()
	return nil, nil
}

// TestPipelineLeavesOutWhatTheFollowerKnows: entries and commit indexes go out at
// once, nothing new every quiet time only.
func TestPipelineLeavesOutWhatTheFollowerKnows(t *testing.T) {
	synctest.Test(t, testPipelineLeavesOut) // whose clock no busy machine disturbs
}

func testPipelineLeavesOut(t *testing.T) {
	const quiet = 80 * time.Millisecond
	w := &wire{strictPipeline: newStrictPipeline()}
	p := testPipeline(w, quiet)
	defer p.Close()
	empty := func(term, prev, prevTerm, commit uint64) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: commit}
	}
	entries := empty(3, 10, 3, 10)
	entries.Entries = []*raft.Log{{Index: 11, Term: 3}, {Index: 12, Term: 3}}
	for i, c := range []struct {
		req  *raft.AppendEntriesRequest
		sent bool
	}{
		{empty(3, 10, 2, 9), true}, // the first
		{empty(3, 10, 2, 9), false},
		{empty(3, 10, 2, 10), true}, // a commit index
		{empty(3, 10, 2, 10), false},
		{empty(3, 10, 3, 10), true}, // another entry before
		{entries, true},
		{entries, true},              // entries always
		{empty(3, 12, 3, 10), false}, // they said it
		{empty(3, 12, 3, 12), true},  // their commit index
		{empty(3, 12, 3, 13), false}, // is not on the leader's disk
		{empty(4, 12, 3, 12), true},  // a term
		{empty(4, 11, 3, 12), true},  // no commit index beyond the entry before
	} {
		time.Sleep(2 * minQuiet)
		before := len(w.requests())
		if _, err := p.AppendEntries(c.req, nil); err != nil {
			t.Fatal(err)
		}
		if sent := len(w.requests()) > before; sent != c.sent {
			t.Errorf("request %d: sent %v", i, sent)
		}
	}
	if r := w.requests(); r[len(r)-1].LeaderCommitIndex != 11 {
		t.Errorf("commit index %d with entry 11", r[len(r)-1].LeaderCommitIndex)
	}
	last, before := time.Now(), len(w.requests())
	for time.Since(last) < 3*quiet {
		time.Sleep(2 * minQuiet)
		_, _ = p.AppendEntries(empty(4, 12, 3, 12), nil)
	}
	if n := len(w.requests()) - before; n < 1 || n > 3 {
		t.Errorf("%d requests in three quiet times", n)
	}
	// One who asks in a loop is sent to, so that the full pipeline slows it down.
	before = len(w.requests())
	for range 10 {
		_, _ = p.AppendEntries(empty(4, 12, 3, 12), nil)
	}
	if n := len(w.requests()) - before; n < 5 {
		t.Errorf("%d of 10 requests in a row", n)
	}
}

// TestPipelineTellsTheCommitIndex: a follower that waits for it is sent what
// Raft would send some time later, once.
func TestPipelineTellsTheCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &wire{strictPipeline: newStrictPipeline()}
		p := testPipeline(w, time.Hour)
		defer p.Close()
		p.notifyCommit() // nothing was sent, so it is not known what the follower has
		synctest.Wait()
		req := &raft.AppendEntriesRequest{
			ID: []byte("n1"), Term: 3, PrevLogEntry: 10, PrevLogTerm: 2, LeaderCommitIndex: 10,
			Entries: []*raft.Log{{Index: 11, Term: 3}},
		}
		if _, err := p.AppendEntries(req, nil); err != nil {
			t.Fatal(err)
		}
		p.notifyCommit()
		synctest.Wait()
		if n := len(w.requests()); n != 1 {
			t.Fatalf("%d requests while one is under way", n)
		}
		w.accept(p)
		soon(t, "not told", func() bool { return len(w.requests()) > 1 })
		p.notifyCommit()
		synctest.Wait()
		got := w.requests()
		if len(got) != 2 {
			t.Fatalf("%d requests", len(got))
		}
		r := got[1]
		if string(r.ID) != "n1" || r.Term != 3 || r.PrevLogEntry != 11 || r.PrevLogTerm != 3 || r.LeaderCommitIndex != 11 || len(r.Entries) > 0 {
			t.Fatalf("%+v", r)
		}
	})
}

// TestFollowerHearsAtOnceWhatItWaitsFor: it does not wait for the time after
// which an idle leader tells what is committed.
func TestFollowerHearsAtOnceWhatItWaitsFor(t *testing.T) {
	c := newCluster(t, 3, func(cfg *Config) { withoutTimers(cfg); cfg.CommitTimeout, cfg.idlePause = time.Hour, time.Hour })
	c.elect(c.nodes[0])
	f := c.followers()[0]
	index := c.propose(f, "a=1") // some followers took it before they had a pipeline
	if err := f.group.WaitApplied(c.ctx(), index); err != nil {
		t.Fatal(err)
	}
	c.propose(c.leader(), "b=1")
	read, err := f.group.ReadIndex(c.ctx())
	if err = errors.Join(err, f.group.WaitApplied(c.ctx(), read)); err != nil {
		t.Fatal(err)
	}
	if f.machine.value("b") == "" {
		t.Fatal("the follower lacks a command at its read index")
	}
}

// testTransport returns the transport of a member in term whose entries are committed and on disk
// up to 12.
func testTransport(term uint64) *transport {
	tr := &transport{
		tail: &tailLog{}, votes: &voteStore{}, layer: &streamLayer{self: "n1"},
		accepted: make(map[raft.ServerID]followerState), pipelines: make(map[raft.ServerID]*pipeline),
	}
	tr.votes.term.Store(term)
	tr.tail.synced.Store(12)
	commit := func() uint64 { return 12 }
	tr.commit.Store(&commit)
	return tr
}

// While a leader connects to a follower, another leader may replace and commit its entries. The
// follower still has the replaced ones, and must not commit them.
func TestPipelineSendsNoCommitIndexOfALaterTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, w := testTransport(4), &wire{strictPipeline: newStrictPipeline()}
		tr.recordAccepted("n2", followerState{term: 3, index: 12, indexTerm: 3, commit: 11})
		defer tr.open("n2", libraryPipeline{w}).Close()
		synctest.Wait()
		if sent := w.requests(); len(sent) > 0 {
			t.Fatalf("the pipeline of term 3 sent %+v", sent)
		}
	})
}

// TestPipelineBeginsWithWhatWasCommittedBefore: the first entries of a leader go
// out before there is a pipeline, and so does no news of their commit.
func TestPipelineBeginsWithWhatWasCommittedBefore(t *testing.T) {
	tr := testTransport(3)
	tr.recordAccepted("n2", followerState{term: 3, index: 12, indexTerm: 3})
	tr.recordAccepted("n2", followerState{term: 3})                          // a heartbeat says nothing about the log
	tr.recordAccepted("n2", followerState{term: 2, index: 11, indexTerm: 2}) // a late reply
	w := &wire{strictPipeline: newStrictPipeline()}
	defer tr.open("n2", libraryPipeline{w}).Close()
	soon(t, "not told", func() bool { return len(w.requests()) == 1 })
	if r := w.requests()[0]; r.Term != 3 || r.PrevLogEntry != 12 || r.PrevLogTerm != 3 || r.LeaderCommitIndex != 12 {
		t.Fatalf("%+v", r)
	}
}

// TestFollowersHearBeforeLong: also those that wait for nothing, and long before
// Raft would send something again by itself.
func TestFollowersHearBeforeLong(t *testing.T) {
	c, _ := patient(t, func(cfg *Config) { cfg.idlePause = time.Hour })
	for range 20 {
		index := c.propose(c.leader(), "a=1")
		for _, f := range c.followers() {
			if err := f.group.WaitApplied(c.ctx(), index); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// An entry can be committed by other followers after Raft has built the request that carries it
// to this one, and before that request is sent. No later commit may come to repeat the notice.
func TestCommitOvertakesItsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &wire{strictPipeline: newStrictPipeline()}
		p := testPipeline(w, time.Hour)
		defer p.Close()
		p.notifyCommit()
		synctest.Wait()
		for _, index := range []uint64{11, 12} {
			req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: index - 1, PrevLogTerm: 3, LeaderCommitIndex: 10, Entries: []*raft.Log{{Index: index, Term: 3}}}
			if _, err := p.AppendEntries(req, nil); err != nil {
				t.Fatal(err)
			}
			w.accept(p)
			synctest.Wait()
			sent := w.requests()
			if got := sent[len(sent)-1].LeaderCommitIndex; got != index {
				t.Fatalf("the follower has entry %d, but knows the commit index %d", index, got)
			}
			w.accept(p)
			synctest.Wait()
		}
	})
}

// A dispatchPause delays a leader's main goroutine after it has passed entries to the replication
// goroutines. Raft reports a metric at that point, and calls nothing else that a test can replace.
type dispatchPause struct {
	metrics.BlackholeSink
	length time.Duration
	count  atomic.Int32
}

func (d *dispatchPause) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Contains(key, "dispatchLog") {
		d.count.Add(1)
		time.Sleep(d.length)
	}
}

// pauseDispatches applies a dispatchPause to all leaders in the process until the test ends.
func pauseDispatches(t *testing.T, length time.Duration) *dispatchPause {
	install := func(sink metrics.MetricSink, enabled bool) {
		if _, err := metrics.NewGlobal(&metrics.Config{FilterDefault: enabled}, sink); err != nil {
			t.Fatal(err)
		}
	}
	pause := &dispatchPause{length: length}
	install(pause, true)
	t.Cleanup(func() { install(new(metrics.BlackholeSink), false) })
	return pause
}

// A member acknowledges its promotion before the leader counts it as a voter. One of the other three
// voters is down, so the commit needs that acknowledgement. It must not wait for a later entry.
func TestPromotionAcknowledgedEarlyCommits(t *testing.T) {
	const tooSlowForStream = 300 * time.Millisecond
	for name, dialTime := range map[string]time.Duration{"library pipeline": tooSlowForStream, "append stream": 0} {
		bubble.Run(t, name, func(t *testing.T) {
			const delay = 20 * time.Millisecond
			c, host := idleCluster(t, func(cfg *Config) {
				if cfg.Self == "n2" { // or the old voters would commit the promotion during the pause
					cfg.WriteFault = func() error {
						time.Sleep(2 * delay)
						return nil
					}
				}
			})
			host.dialTime.Store(int64(dialTime))
			leader, added := c.nodes[0].group, c.addNode("n4")
			if err := leader.AddMember(c.ctx(), added.id, false); err != nil {
				t.Fatal(err)
			}
			c.kill(c.nodes[2])
			time.Sleep(settleTime)
			inner := leader.trans.pipeline("n4").inner
			if _, stream := inner.(*appendStream); stream != (dialTime == 0) {
				t.Fatalf("the pipeline uses %T", inner)
			}
			pause := pauseDispatches(t, delay)
			if err := leader.AddMember(c.ctx(), added.id, true); err != nil {
				t.Fatalf("the promotion is not committed: %v", err)
			}
			if n := pause.count.Load(); n != 1 {
				t.Errorf("the leader paused after %d appends, want only the promotion", n)
			}
		})
	}
}

// The reply to an empty append acknowledges the preceding entry only if the follower accepted the
// append, and the entry is uncommitted and of the leader's term.
func TestPipelineRepeatsAcknowledgement(t *testing.T) {
	for name, c := range map[string]struct {
		state    followerState
		entries  []*raft.Log
		rejected bool
		want     uint64 // the index that Raft counts, or 0
	}{
		"uncommitted":  {state: followerState{term: 3, index: 12, indexTerm: 3, commit: 11}, want: 12},
		"rejected":     {state: followerState{term: 3, index: 12, indexTerm: 3, commit: 11}, rejected: true},
		"committed":    {state: followerState{term: 3, index: 12, indexTerm: 3, commit: 12}},
		"earlier term": {state: followerState{term: 3, index: 12, indexTerm: 2, commit: 11}},
		"not empty":    {state: followerState{term: 3, index: 12, indexTerm: 3, commit: 11}, entries: []*raft.Log{{Index: 13, Term: 3}}, want: 13},
	} {
		t.Run(name, func(t *testing.T) {
			inner := newStrictPipeline()
			p := testPipeline(inner, 0)
			defer p.Close()
			req := c.state.request(p.header)
			req.Entries = c.entries
			inner.done <- &appendCall{req: req, resp: raft.AppendEntriesResponse{Success: !c.rejected}}
			reply := <-p.Consumer()
			var got uint64
			for _, entry := range reply.Request().Entries {
				got = entry.Index
			}
			if got != c.want {
				t.Errorf("the reply acknowledges index %d, want %d", got, c.want)
			}
		})
	}
}
