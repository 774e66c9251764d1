package logging

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	maxQueued = 4 << 20 // bytes
	// flushLimit bounds the wait for the output when the process ends.
	flushLimit = time.Second
	// blockedAfter is how long one write may take before it is a problem.
	blockedAfter = 10 * time.Second
	// lossShownFor is how long dropped records remain a problem.
	lossShownFor = 10 * time.Minute
)

// A queue is a writer that never waits for its output. It passes each record on in one write, and
// drops those that do not fit or that the output refuses. Its goroutine runs only while it has records.
type queue struct {
	out     io.Writer
	resumed func(dropped uint64) // is called when the output has caught up after a loss; it may write
	recent  Tail                 // also has the records that are dropped

	mu        sync.Mutex
	records   [][]byte      // the first one is being written
	size      int           // of records, in bytes
	drained   chan struct{} // is closed when the goroutine ends; nil while none runs
	advanced  time.Time     // when the write of the first record began
	dropped   uint64
	announced uint64 // the part of dropped that resumed has been told
	lastDrop  time.Time
	dropCause string
}

// Write queues one record. It never fails.
func (q *queue) Write(record []byte) (int, error) {
	_, _ = q.recent.Write(record) // it never fails
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size+len(record) > maxQueued {
		q.dropLocked("standard error was not read in time")
		return len(record), nil
	}
	q.records = append(q.records, bytes.Clone(record))
	q.size += len(record)
	if q.drained == nil {
		q.drained, q.advanced = make(chan struct{}), time.Now()
		go q.drain()
	}
	return len(record), nil
}

func (q *queue) dropLocked(cause string) {
	q.dropped++
	q.lastDrop, q.dropCause = time.Now(), cause
}

func (q *queue) drain() {
	for record, ok := q.next(); ok; record, ok = q.next() {
		_, err := q.out.Write(record)
		if lost := q.finish(err); lost > 0 {
			q.resumed(lost)
		}
	}
}

// next returns the first record. If there is none, the goroutine must end.
func (q *queue) next() (record []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.records) == 0 {
		close(q.drained)
		q.records, q.drained = nil, nil
		return nil, false
	}
	q.advanced = time.Now()
	return q.records[0], true
}

// finish removes the first record, whose write has returned err. If the output has now caught up,
// finish returns the number of dropped records that have yet to be announced.
func (q *queue) finish(err error) (lost uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size -= len(q.records[0])
	q.records[0] = nil
	q.records = q.records[1:]
	if err != nil {
		q.dropLocked(err.Error())
	} else if len(q.records) == 0 {
		lost, q.announced = q.dropped-q.announced, q.dropped
	}
	return lost
}

// flush waits until the queue is empty. The time for which the output has already been blocked counts
// against flushLimit, so that repeated calls do not add up.
func (q *queue) flush() {
	q.mu.Lock()
	drained, deadline := q.drained, q.advanced.Add(flushLimit)
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(time.Until(deadline)):
	}
}

func (q *queue) droppedRecords() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// trouble says why records are not being written, or were recently lost. Otherwise it returns "".
func (q *queue) trouble() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch waited := time.Since(q.advanced); {
	case q.drained != nil && waited >= blockedAfter:
		return fmt.Sprintf("standard error has not been read for %v (lines dropped: %d)", waited.Round(time.Second), q.dropped)
	case q.dropped > 0 && time.Since(q.lastDrop) < lossShownFor:
		return fmt.Sprintf("%s (lines dropped: %d)", q.dropCause, q.dropped)
	}
	return ""
}
