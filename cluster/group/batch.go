package group

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A batch starts without waiting for its predecessor at any of these limits.
const (
	maxBatchCommands = 64
	maxBatchBytes    = 512 << 10
	maxBatchDelay    = 2 * time.Millisecond
)

// promptBatches is how many running batches add another maxBatchDelay. Each forwarded batch takes one of the calls
// that a connection allows, and those of a busy user must leave calls for the others.
const promptBatches = 16

// A proposal is a command with its checksum and, once its batch is done, its outcome.
type proposal struct {
	data, sum []byte
	user      ioqueue.User // only if it is forwarded

	index  uint64
	result []byte
	err    error
}

// A batcher gathers proposals while the previous batch is in flight, so that they
// share messages, syncs and wake-ups. An idle batcher adds no delay.
type batcher struct {
	// run sets the outcome of each proposal. ctx ends when no caller waits any more.
	run func(ctx context.Context, proposals []proposal)

	running atomic.Int32 // batches, apart from that of doAlone

	mu   sync.Mutex
	open *batch // accepts proposals; may be nil
	last *batch // the newest batch
}

type batch struct {
	proposals []proposal
	bytes     int
	waiters   int
	cancel    context.CancelFunc
	full      chan struct{}
	done      chan struct{}
}

// do runs proposals in one batch and returns them with their outcomes. It returns nil if ctx
// ends or abort is closed first, but the proposals are still passed to run.
func (b *batcher) do(ctx context.Context, abort <-chan struct{}, proposals ...proposal) []proposal {
	t, first := b.add(proposals)
	select {
	case <-t.done:
		return t.proposals[first:][:len(proposals)]
	case <-ctx.Done():
	case <-abort:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if t.waiters--; t.waiters == 0 {
		t.cancel()
		b.closeBatch(t)
	}
	return nil
}

// doAlone runs a proposal in the calling goroutine if the batcher is idle and its last batch had
// one caller. It returns nil otherwise. It requires a run that returns when ctx ends.
func (b *batcher) doAlone(ctx context.Context, p proposal) *proposal {
	b.mu.Lock()
	if b.last != nil && !b.last.doneAlone() {
		b.mu.Unlock()
		return nil
	}
	t := &batch{proposals: []proposal{p}, done: make(chan struct{})}
	b.last = t
	b.mu.Unlock()
	defer close(t.done)
	b.run(ctx, t.proposals)
	return &t.proposals[0]
}

// add appends proposals to the open batch and returns their position in it.
func (b *batcher) add(proposals []proposal) (t *batch, first int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == nil {
		ctx, cancel := context.WithCancel(context.Background())
		b.open = &batch{proposals: make([]proposal, 0, 8), cancel: cancel, full: make(chan struct{}), done: make(chan struct{})}
		go b.start(ctx, b.open, b.last)
		b.last = b.open
	}
	t, first = b.open, len(b.open.proposals)
	t.waiters++
	t.proposals = append(t.proposals, proposals...)
	for i := range proposals {
		t.bytes += len(proposals[i].data)
	}
	if len(t.proposals) >= maxBatchCommands || t.bytes >= maxBatchBytes {
		b.closeBatch(t)
	}
	return t, first
}

// closeBatch admits no more proposals to t. The caller holds mu.
func (b *batcher) closeBatch(t *batch) {
	if b.open == t {
		b.open = nil
		close(t.full)
	}
}

// doneAlone reports whether t is done and had one proposal. The next caller is then probably
// alone too, and yielding to others would only wake another thread.
func (t *batch) doneAlone() bool {
	select {
	case <-t.done:
		return len(t.proposals) == 1
	default:
		return false
	}
}

// start runs t once the previous batch is done, t is full, or its delay has passed.
func (b *batcher) start(ctx context.Context, t, previous *batch) {
	defer t.cancel()
	if previous != nil && !previous.doneAlone() {
		select {
		case <-previous.done:
		case <-t.full:
		case <-time.After(maxBatchDelay * time.Duration(1+b.running.Load()/promptBatches)):
		}
		runtime.Gosched() // callers that are already runnable join this batch
	}
	b.mu.Lock()
	b.closeBatch(t)
	b.mu.Unlock()
	b.running.Add(1)
	b.run(ctx, t.proposals)
	b.running.Add(-1)
	close(t.done)
}
