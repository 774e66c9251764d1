package hook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// surveyEvery is the pause between two surveys of the cluster's problems.
	surveyEvery = 10 * time.Second
	// startRest is how long a node that has started leaves the announcements to others. It exceeds the two
	// surveys that another node needs, so a node that keeps crashing cannot suppress the announcements.
	startRest = 3 * surveyEvery
	// failureShownFor is how long a failed run remains a problem. It exceeds every failureRest.
	failureShownFor = 10 * time.Minute
	// AskTimeout is the time after which Peer.Ask must give up.
	AskTimeout = 5 * time.Second
)

// failureRest is how long a node whose program has failed leaves the announcements to others.
var failureRest = wait.Backoff{First: 4 * surveyEvery, Max: 5 * time.Minute}

// AnnouncerConfig configures an Announcer.
type AnnouncerConfig struct {
	Node cluster.NodeID
	// Cluster returns the cluster's name.
	Cluster func() string
	// Program returns the current settings. The path is empty if this node has no hook.
	Program func() (path string, timeout time.Duration)
	// Problems returns the problems in this node's status.
	Problems func() problem.List
	// Peers returns the other members.
	Peers  func() []Peer
	Logger *slog.Logger
}

// A Peer is another node. Ask calls its Announcer.Answer.
type Peer struct {
	Node cluster.NodeID
	Ask  func(context.Context, Question) (Answer, error)
}

// A Question is what one Announcer asks another.
type Question struct {
	Survey bool    `json:"survey,omitempty"` // asks for Answer.Problems
	Known  version `json:"known,omitempty"`  // of the asker's record
}

// An Answer is the reply to a Question.
type Answer struct {
	Ready    bool         `json:"ready,omitempty"`   // the node would announce a change
	Running  bool         `json:"running,omitempty"` // its program is running now
	Record   record       `json:"record,omitzero"`   // zero unless it is news to the asker
	Problems problem.List `json:"problems,omitempty"`
}

// An Announcer runs the health hook when the problems of the cluster change. It is safe for concurrent use.
//
// The loss of the quorum must be announced too, so the announcers use neither Raft nor a disk. A node is on duty if it is
// ready, and no node with a lower name answers that it is ready. It surveys all nodes, and compares their problems with the
// record of what has been announced. The other nodes copy that record, so that a successor continues from it.
//
// A change enters the record only after the program has succeeded. A crash or a partition can therefore
// repeat an announcement, but cannot hide a change that lasts.
type Announcer struct {
	cfg     AnnouncerConfig
	execute func(ctx context.Context, program string, args, env []string, input io.Reader) result
	program programCheck

	reading wait.Flight                  // of cfg.Problems
	read    atomic.Pointer[problem.List] // the last result of reading

	// These fields are for Run only.
	senior   cluster.NodeID // the ready node to which this node last left the duty
	previous findings       // the last survey; nil if this node has just come on duty
	rest     wait.Backoff

	mu        sync.Mutex
	record    record
	restUntil time.Time
	dueBy     time.Time // Run counts as stuck unless it begins another round by then
	running   bool
	failure   error // of the last run
	failedAt  time.Time
}

// NewAnnouncer returns an Announcer.
func NewAnnouncer(cfg AnnouncerConfig) *Announcer {
	return &Announcer{
		cfg: cfg, execute: executeWithInput, program: programCheck{find: exec.LookPath},
		rest: failureRest, restUntil: time.Now().Add(startRest),
	}
}

// Run announces changes until ctx ends.
func (a *Announcer) Run(ctx context.Context) {
	for wait.Sleep(ctx, surveyEvery) {
		a.previous = a.round(ctx)
	}
}

// round surveys the cluster if this node is on duty, and announces the changes. It returns the survey, or nil.
func (a *Announcer) round(ctx context.Context) findings {
	program, timeout := a.cfg.Program()
	if program == "" {
		return nil
	}
	a.mu.Lock()
	a.dueBy = time.Now().Add(3*AskTimeout + timeout + 2*surveyEvery)
	a.mu.Unlock()
	if a.hasSenior(ctx) || !a.ready() {
		return nil
	}
	known := a.lastRecord().Version
	current, busy := a.survey(ctx)
	last := a.lastRecord()
	overtaken := !known.covers(last.Version) // the previous survey has missed what another node has announced
	if a.previous == nil || busy || overtaken {
		return current
	}
	if next, changed := last.settle(a.previous, current); changed {
		a.announce(ctx, program, timeout, newAnnouncement(a.cfg.Cluster(), a.cfg.Node, last, next))
	}
	return current
}

func (a *Announcer) ready() bool {
	program, _ := a.cfg.Program()
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	return program != "" && !now.Before(a.restUntil) && now.Before(a.dueBy)
}

func (a *Announcer) lastRecord() record {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.record
}

// hasSenior reports whether a node with a lower name is ready. It usually costs one call.
func (a *Announcer) hasSenior(ctx context.Context) bool {
	var usual, others []Peer
	for _, p := range a.cfg.Peers() {
		if p.Node == a.senior {
			usual = append(usual, p)
		} else if p.Node < a.cfg.Node {
			others = append(others, p)
		}
	}
	for _, peers := range [][]Peer{usual, others} {
		for _, r := range a.ask(ctx, peers, Question{}) {
			if r.err == nil && r.Ready {
				a.senior = r.node
				return true
			}
		}
	}
	a.senior = ""
	return false
}

// A reply is the outcome of Peer.Ask.
type reply struct {
	Answer
	node cluster.NodeID
	err  error
}

// ask calls peers in parallel, and learns from their records. The replies are sorted by node.
func (a *Announcer) ask(ctx context.Context, peers []Peer, q Question) []reply {
	q.Known = a.lastRecord().Version
	replies := make([]reply, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			answer, err := p.Ask(ctx, q)
			replies[i] = reply{Answer: answer, node: p.Node, err: err}
		})
	}
	wg.Wait()
	slices.SortFunc(replies, func(a, b reply) int { return cmp.Compare(a.node, b.node) })
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range replies {
		a.record = a.record.merge(r.Record)
	}
	return replies
}

// survey returns the problems of all nodes, and whether another node is still making an announcement.
func (a *Announcer) survey(ctx context.Context) (_ findings, busy bool) {
	self := Peer{Node: a.cfg.Node, Ask: func(_ context.Context, q Question) (Answer, error) { return a.Answer(q) }}
	var found, silent []finding
	for _, r := range a.ask(ctx, append(a.cfg.Peers(), self), Question{Survey: true}) {
		busy = busy || r.Running
		if r.err != nil {
			p := problem.NodeUnreachable.New(string(r.node), "node %s does not report its health: %v", r.node, r.err)
			silent = append(silent, finding{Problem: p, Node: a.cfg.Node})
		}
		for _, p := range r.Problems {
			// If this node's announcement arrives, its program no longer fails.
			if p.Kind != problem.HealthHookFailing || r.node != a.cfg.Node {
				found = append(found, finding{Problem: p, Node: r.node})
			}
		}
	}
	// The other nodes usually say why a node is silent. If they say nothing, all is still not well.
	if len(found) == 0 {
		found = silent
	}
	return condense(found), busy
}

// Answer replies to another node.
func (a *Announcer) Answer(q Question) (Answer, error) {
	answer := Answer{Ready: a.ready()}
	if q.Survey {
		if a.reading.Do(AskTimeout, a.readProblems) != nil {
			return Answer{}, errors.New("its status hangs")
		}
		answer.Problems = *a.read.Load()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	answer.Running = a.running && answer.Ready
	if !q.Known.covers(a.record.Version) {
		answer.Record = a.record
	}
	return answer, nil
}

func (a *Announcer) readProblems() error {
	var list problem.List
	for _, tally := range a.cfg.Problems().Condense() {
		list = append(list, tally.Problem)
	}
	a.read.Store(&list)
	return nil
}

// announce runs the program, and returns when it has exited or ctx ends.
func (a *Announcer) announce(ctx context.Context, program string, timeout time.Duration, news announcement) {
	a.mu.Lock()
	a.running = true
	a.mu.Unlock()
	limited, stop := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v (health.hook_timeout)", timeout))
	defer stop()
	input, _ := json.Marshal(news) // it has only strings
	res := a.execute(limited, program, []string{string(news.Status)}, news.environment(), bytes.NewReader(append(input, '\n')))
	if ctx.Err() != nil {
		return
	}
	a.finish(news, res.err)
	if res.err == nil {
		a.cfg.Logger.Info("health hook succeeded", event.Node.Attr(), "status", news.Status, "count", len(news.Problems))
	} else { // the output can contain secrets, so this is no event
		a.cfg.Logger.Warn("health hook failed; will retry", "err", res.err, "output", res.output)
	}
	if res.lingering != nil {
		select {
		case <-res.lingering:
		case <-ctx.Done():
		}
	}
}

// finish records the outcome of a run.
func (a *Announcer) finish(news announcement, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running = false
	a.failure = err
	if err != nil {
		a.failedAt = time.Now()
		a.restUntil = a.failedAt.Add(a.rest.Next())
		return
	}
	a.rest.Reset()
	a.record = record{Version: a.record.Version.next(a.cfg.Node), Problems: news.Problems}
}

// Problems returns the hook's problems for the node's status. A missing program is reported even while
// another node is on duty, so that it is noticed before that node fails.
func (a *Announcer) Problems() (list problem.List) {
	program, _ := a.cfg.Program()
	if program == "" {
		return nil
	}
	node := string(a.cfg.Node)
	if err := a.program.check(program); err != nil {
		list.Add(problem.HealthHookFailing, node, "health.hook cannot run on node %s: %v; it must be the path of an executable file, without arguments", node, err)
		return list
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failure != nil && time.Since(a.failedAt) < failureShownFor {
		list.Add(problem.HealthHookFailing, node, "the health hook has failed on node %s: %v", node, a.failure)
	}
	return list
}
