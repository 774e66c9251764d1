package accesslog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	maxQueued = 8 << 20 // bytes, besides those that are being written
	// linger is how long a record that nobody waits for is held, so that it shares a write with others.
	linger = 10 * time.Millisecond
	// syncPause is the pause before a sync, and retryPause that between attempts to mark a gap.
	syncPause  = 500 * time.Millisecond
	retryPause = time.Second

	// The disk lags once a write has taken patience, or a series of writes has taken patience more than
	// allowedWrite each. Fast writes thus make up for the pauses that a busy machine causes in others.
	// No change waits from then on, until the disk has kept up for a lagWindow.
	patience     = 500 * time.Millisecond
	allowedWrite = 10 * time.Millisecond
	lagWindow    = 10 * time.Second

	// lossShownFor is how long lost records remain a problem after the log has marked them.
	lossShownFor = 10 * time.Minute
)

var errQueueFull = errors.New("its disk did not keep up")

// causeInterrupted is the cause of a gap that an earlier process has left.
const causeInterrupted = "the node stopped without closing its log"

// An output stores lines. sync may run beside write, but neither runs twice at once.
type output interface {
	write(lines []byte) (n int, err error)
	sync() error
	close()
}

// A batch is the lines of one write.
type batch struct {
	number  uint64 // from 1
	lines   []byte
	hurried bool // it does not linger
}

// A gap is the lost records that the log does not show yet.
type gap struct {
	lost  uint64 // omits those of an earlier process
	since time.Time
}

func (g gap) exists() bool { return !g.since.IsZero() }

// A queue passes lines to an output, in the order of their times.
type queue struct {
	node    cluster.NodeID
	out     output
	marker  *marker
	resumed func() // is called when a gap has been marked
	log     *slog.Logger

	queued, urgent, unsynced wait.Signal
	stopping, stopped        chan struct{}
	finished                 atomic.Uint64 // the number of the last batch whose write has returned

	mu         sync.Mutex
	progress   sync.Cond   // is signalled when a write has returned or lags, and when the writer has ended
	watchdog   *time.Timer // signals progress if a write lags
	ended      bool
	filling    batch
	writeBegan time.Time     // zero between writes
	syncBegan  time.Time     // zero between syncs
	overrun    time.Duration // of the latest writes beyond allowedWrite each; from 0 to patience
	lagsUntil  time.Time

	written, synced, lost uint64 // records
	gap                   gap
	completeUntil         time.Time // each earlier record is written or marked as lost
	lastLoss              time.Time
	lossCause             string
}

func startQueue(node cluster.NodeID, out output, m *marker, resumed func(), log *slog.Logger) *queue {
	q := &queue{
		node: node, out: out, marker: m, resumed: resumed, log: log, filling: batch{number: 1},
		queued: wait.NewSignal(), urgent: wait.NewSignal(), unsynced: wait.NewSignal(),
		stopping: make(chan struct{}), stopped: make(chan struct{}),
	}
	if since := m.left(); !since.IsZero() {
		q.gap, q.lossCause = gap{since: since}, causeInterrupted
		q.urgent.Notify()
	}
	q.progress.L = &q.mu
	q.watchdog = time.AfterFunc(patience, q.wakeWaiters)
	q.watchdog.Stop()
	go func() {
		defer close(q.stopped)
		var wg sync.WaitGroup
		wg.Go(q.keepSyncing)
		q.keepWriting()
		q.end()
		wg.Wait()
		q.sync()
		out.close()
		if q.isComplete() {
			m.remove()
		}
	}()
	return q
}

func (q *queue) wakeWaiters() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.progress.Broadcast()
}

// end releases the changes that wait for records which came after the last write.
func (q *queue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended = true
	q.progress.Broadcast()
}

// isComplete reports whether each record is written or marked as lost.
func (q *queue) isComplete() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.gap.exists() && len(q.filling.lines) == 0
}

func (q *queue) close() {
	close(q.stopping)
	select {
	case <-q.stopped:
	case <-time.After(2 * patience):
	}
}

// add queues a marshaled record. It returns the number of its batch, or 0 if the queue is full.
// hurry says that the caller will await it.
func (q *queue) add(record []byte, hurry bool) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := &q.filling
	if len(b.lines) >= maxQueued {
		q.loseLocked(1, errQueueFull)
		return 0
	}
	if hurry {
		q.hurryLocked()
	} else if len(b.lines) == 0 {
		q.queued.Notify()
	}
	b.lines = appendLine(b.lines, time.Now(), record)
	return b.number
}

// hurryLocked makes the writer take the filling batch as soon as it can.
func (q *queue) hurryLocked() {
	if !q.filling.hurried {
		q.filling.hurried = true
		q.urgent.Notify()
	}
}

// await returns when a batch has been written or lost, or when the disk lags.
func (q *queue) await(number uint64) {
	if number <= q.finished.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if number == q.filling.number {
		q.hurryLocked()
	}
	for number > q.finished.Load() && !q.ended && !q.lagsLocked(time.Now()) {
		q.progress.Wait()
	}
}

// flush is await for all queued records.
func (q *queue) flush() {
	q.mu.Lock()
	number := q.filling.number
	if len(q.filling.lines) == 0 {
		number--
	}
	q.mu.Unlock()
	q.await(number)
}

func (q *queue) lagsLocked(now time.Time) bool {
	return now.Before(q.lagsUntil) || !q.writeBegan.IsZero() && now.Sub(q.writeBegan) >= patience
}

func (q *queue) loseLocked(records uint64, cause error) {
	q.lastLoss, q.lossCause = time.Now(), escape(cause.Error())
	if !q.gap.exists() {
		q.gap.since = q.lastLoss
	}
	q.gap.lost += records
	q.lost += records
}

func (q *queue) keepWriting() {
	var spare []byte
	var retry <-chan time.Time
	pause := time.NewTimer(linger)
	defer pause.Stop()
	for stop := false; !stop; {
		select {
		case <-q.queued:
			pause.Reset(linger)
			select {
			case <-q.urgent:
			case <-pause.C:
			}
			pause.Stop()
		case <-q.urgent:
		case <-retry:
		case <-q.stopping:
			stop = true
		}
		runtime.Gosched() // one Raft commit completes many requests at once, and their records should share a write
		b, marked := q.begin(spare[:0])
		if len(b.lines) == 0 {
			continue
		}
		q.marker.create()
		n, err := q.out.write(b.lines)
		if err == nil && marked.lost > 0 {
			q.resumed()
			q.log.Warn("the access log has lost records", event.Node.Attr(), "lost", marked.lost, "since", marked.since)
		}
		if err != nil && (!marked.exists() || b.number == 1) {
			q.log.Error("failed to write the access log", event.Node.Attr(), "err", err)
		}
		if retry = nil; q.finish(b, marked, n, err) {
			retry = time.After(retryPause)
		}
		if spare = b.lines; cap(spare) > maxQueued/8 {
			spare = nil
		}
	}
}

// begin returns the batch to write, which may be empty. If there is a gap, the batch's last line marks it.
func (q *queue) begin(spare []byte) (b batch, marked gap) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, marked = q.filling, q.gap
	if len(b.lines) == 0 && !marked.exists() {
		return b, marked
	}
	q.writeBegan, q.gap = time.Now(), gap{}
	q.watchdog.Reset(patience)
	q.filling = batch{number: b.number + 1, lines: spare}
	if marked.exists() {
		mark := Record{Node: q.node, Op: OpGap, Lost: marked.lost, Since: marked.since.UTC(), Error: q.lossCause}
		b.lines = appendLine(b.lines, q.writeBegan, mark.marshal())
	}
	return b, marked
}

// finish accounts for a batch of which n bytes were written. It reports whether a gap remains to be marked.
func (q *queue) finish(b batch, marked gap, n int, err error) (unmarked bool) {
	newline := []byte{'\n'}
	written, lost := uint64(bytes.Count(b.lines[:n], newline)), uint64(bytes.Count(b.lines[n:], newline))
	q.mu.Lock()
	defer q.mu.Unlock()
	if lost > 0 && marked.exists() { // the mark is among the lost lines
		lost--
		q.gap = gap{q.gap.lost + marked.lost, marked.since}
	}
	if err == nil {
		q.completeUntil = q.writeBegan
	} else if lost > 0 {
		q.loseLocked(lost, err)
	}
	if q.written += written; written > 0 {
		q.unsynced.Notify()
	}
	q.noteSpeedLocked(time.Now())
	q.writeBegan = time.Time{}
	q.watchdog.Stop()
	q.finished.Store(b.number)
	q.progress.Broadcast()
	return q.gap.exists()
}

func (q *queue) noteSpeedLocked(now time.Time) {
	took := now.Sub(q.writeBegan)
	q.overrun = min(max(q.overrun+took-allowedWrite, 0), patience)
	if q.overrun == patience || took >= patience {
		q.lagsUntil = now.Add(lagWindow)
	}
}

func (q *queue) keepSyncing() {
	for {
		select {
		case <-q.unsynced:
		case <-q.stopping:
			return
		}
		select {
		case <-time.After(syncPause):
			q.sync()
		case <-q.stopping:
			return
		}
	}
}

// sync makes the written records durable. If that fails, they count as lost.
func (q *queue) sync() {
	q.mu.Lock()
	records, complete := q.written-q.synced, q.completeUntil
	q.synced, q.syncBegan = q.written, time.Now()
	q.mu.Unlock()
	err := q.out.sync()
	if err == nil && records > 0 {
		q.marker.advance(complete)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.syncBegan = time.Time{}
	if err != nil && records > 0 {
		q.loseLocked(records, err)
		q.queued.Notify()
	}
}

func (q *queue) counts() (written, lost uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.written, q.lost
}

// trouble completes a sentence about the log if something is wrong with it, and otherwise returns "".
func (q *queue) trouble(now time.Time) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.gap.lost > 0, q.lost > 0 && now.Sub(q.lastLoss) < lossShownFor:
		return fmt.Sprintf("is incomplete: %s (records lost: %d)", q.lossCause, q.lost)
	case q.lagsLocked(now):
		return "is on a disk that is slow or hangs, so changes are answered before they are recorded"
	case !q.syncBegan.IsZero() && now.Sub(q.syncBegan) >= lagWindow:
		return fmt.Sprintf("has not been synced for %v, because its disk is slow or hangs", now.Sub(q.syncBegan).Round(time.Second))
	}
	return ""
}
