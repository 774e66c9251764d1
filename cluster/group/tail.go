package group

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/wait"
)

// The leader writes its log in parallel with the followers, so a commit takes one disk write
// instead of two. The library writes the leader's log first (dispatchLogs), and wakes the
// replicators only when StoreLogs returns. So on a leader, StoreLogs returns at once, and a
// tailLog keeps the entries in memory (the tail) until its own goroutine has written them. The
// whole tail goes to disk in one write.
//
// The library counts an entry as stored once StoreLogs returns. Its commit index may therefore
// include entries that are not on the leader's disk, and so not on a majority of disks. That
// index must never be exposed. The visible commit index is the lower of it and the last index on
// the leader's disk (synced). The library's index is used in these places:
//
//   - AppendEntries carries it to the followers. transport.clamp lowers it.
//   - It releases entries to the state machine, and their results to the proposers. The machine
//     waits in waitSynced, so this member's crash cannot lose anything that was applied,
//     included in a snapshot or read, and the state on disk is never ahead of the log on disk.
//   - Readers and Stats get it through Group.commitIndex.
//   - A membership change must commit before the next begins, or there could be two disjoint
//     majorities. So only commands stay in memory: a configuration and everything before it are
//     on disk when StoreLogs returns (see storeConfiguration for a failing disk). The same holds
//     for the no-op that starts a term and for barriers, on which reads depend.
//   - Leadership transfer, TimeoutNow and InstallSnapshot do not use it. The first two compare
//     logs, and the last sends the state machine's own state.
//
// Elections use the log including its tail. Refusing a vote to a candidate with a shorter log is
// always safe, and a candidate that wins with a tail starts its term with a no-op, which waits
// for the disk. After a crash, this member merely looks like a slow follower: it cannot lead the
// same term again, and no other member has different entries of that term. The entries up to the
// library's commit index are in this member's memory and on other members' disks, which together
// form a majority. While this process lives, no leader is elected without them, so an entry that
// waits for the disk on its way to the state machine is never replaced.
//
// Another leader counts whatever this member acknowledges as durable. That holds for new
// entries, because a follower's StoreLogs writes the tail and then them. For entries that it
// already has, the library only compares terms, so the transport syncs the tail before it passes
// on an AppendEntries with entries (transport.prepareAppend). If the sender has an entry of the
// tail, it got it from this member, so the entry was there before the request arrived.
//
// If a write fails, the entries stay in the tail, because the library and other members know of
// them, and the write is retried periodically. The state machine keeps waiting, but Group tells
// the proposers that the outcome is unknown and makes this member step down. Until the tail is
// written, a leader's StoreLogs returns the error, and a follower must write the tail before
// anything else.

// maxTailBytes limits the size of the tail. At the limit, StoreLogs waits.
const maxTailBytes = 16 << 20

// maxTailWait is how long a batch waits for the previous one to reach the disk. More commands
// accumulate meanwhile, which saves messages and writes on the leader and the followers. A
// slower disk does not delay the batch further.
const maxTailWait = 2 * time.Millisecond

// tailRetry is the pause before a failed write is retried.
const tailRetry = 250 * time.Millisecond

// errTailClosed is returned by a closed tailLog.
var errTailClosed = errors.New("the Raft log is closed")

// A tailLog is a log whose newest entries may be only in memory while this member leads. All
// changes come from one Raft goroutine, except for compaction.
type tailLog struct {
	diskLog
	synced atomic.Uint64                 // entries up to this index are on disk
	leads  atomic.Pointer[func() bool]   // reports whether this member leads; nil means that it does not
	down   atomic.Pointer[chan struct{}] // closed while writing fails

	// disk is a lock, held while the disk log is changed and taken before mu. It is
	// a channel because testing/synctest does not see a wait for a mutex.
	disk chan struct{}

	mu      sync.Mutex
	changed sync.Cond // signals a change of synced, bytes, err or ending
	entries []*raft.Log
	bytes   int
	err     error // the error of the last attempt to write the tail
	ending  bool  // waiters give up if the disk is failing
	closed  bool
	drained chan struct{} // closed when the tail has been written; nil while it is empty

	wake    wait.Signal // there are entries to write
	stop    chan struct{}
	stopped chan struct{}
}

// newTailLog wraps disk with an empty tail and starts its writer.
func newTailLog(disk diskLog) (*tailLog, error) {
	last, err := disk.LastIndex()
	if err != nil {
		return nil, err
	}
	t := &tailLog{diskLog: disk, disk: make(chan struct{}, 1), wake: wait.NewSignal(), stop: make(chan struct{}), stopped: make(chan struct{})}
	t.changed.L = &t.mu
	t.synced.Store(last)
	up := make(chan struct{})
	t.down.Store(&up)
	go t.write()
	return t, nil
}

func (t *tailLog) leading() bool {
	leads := t.leads.Load()
	return leads != nil && (*leads)()
}

// failing returns a channel that is closed when the tail cannot be written. A new channel
// replaces it once a write succeeds.
func (t *tailLog) failing() <-chan struct{} { return *t.down.Load() }

func commandsOnly(logs []*raft.Log) bool {
	for _, l := range logs {
		if l.Type != raft.LogCommand {
			return mutation.WaitForDisk.Broken()
		}
	}
	return true
}

// StoreLog appends an entry.
func (t *tailLog) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends a leader's commands to the tail, and writes all other entries to disk.
func (t *tailLog) StoreLogs(logs []*raft.Log) error {
	leading := t.leading()
	if leading && isMembershipChange(logs) && mutation.WaitForDisk.Holds() {
		return t.storeConfiguration(logs[0])
	}
	if leading && mutation.StopOnLogError.Holds() {
		if err := t.failure(); err != nil {
			return fmt.Errorf("earlier entries could not be written: %w", err)
		}
	}
	if !leading && mutation.FollowerSyncs.Holds() || !commandsOnly(logs) {
		return t.settle(logs)
	}
	t.awaitDrain()
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.bytes >= maxTailBytes && t.err == nil && !t.closed {
		t.changed.Wait()
	}
	switch {
	case t.closed:
		return errTailClosed
	case t.err != nil && mutation.StopOnLogError.Holds():
		return fmt.Errorf("earlier entries could not be written: %w", t.err)
	}
	t.extend(logs...)
	return nil
}

// extend adds entries to the tail and wakes its writer. The caller holds mu.
func (t *tailLog) extend(logs ...*raft.Log) {
	if len(t.entries) == 0 {
		t.drained = make(chan struct{})
	}
	for _, l := range logs {
		t.entries = append(t.entries, l)
		t.bytes += entryBytes(l)
	}
	t.wake.Notify()
}

// isMembershipChange reports whether logs may be a leader's append of a configuration.
// The entry at index 1 comes from Bootstrap.
func isMembershipChange(logs []*raft.Log) bool {
	return len(logs) == 1 && logs[0].Type == raft.LogConfiguration && logs[0].Index > 1
}

// storeConfiguration appends a leader's configuration. The library adopts it even after
// an error, so if the disk fails, the entry joins the tail, and the leader steps down as
// for any tail that cannot be written. The tail holds at most one configuration: its
// quorums overlap those of the one on disk, which a second one's might not.
func (t *tailLog) storeConfiguration(l *raft.Log) error {
	t.disk <- struct{}{}
	defer func() { <-t.disk }()
	err := t.settleLocked([]*raft.Log{l})
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil || t.closed || !commandsOnly(t.entries) {
		return err
	}
	t.extend(l)
	t.failed(err)
	return nil
}

// awaitDrain waits until the tail is empty, for at most maxTailWait.
func (t *tailLog) awaitDrain() {
	t.mu.Lock()
	drained := t.drained
	t.mu.Unlock()
	if drained == nil {
		return
	}
	timer := time.NewTimer(maxTailWait)
	defer timer.Stop()
	select {
	case <-drained:
	case <-timer.C:
	case <-t.stop:
	}
}

// settle writes the tail to disk, followed by more.
func (t *tailLog) settle(more []*raft.Log) error {
	t.disk <- struct{}{}
	defer func() { <-t.disk }()
	return t.settleLocked(more)
}

func (t *tailLog) settleLocked(more []*raft.Log) error {
	t.mu.Lock()
	closed := t.closed
	n := len(t.entries)
	logs := t.entries[:n:n]
	t.mu.Unlock()
	if closed {
		return errTailClosed
	}
	if len(more) > 0 {
		logs = append(logs, more...)
	}
	if len(logs) == 0 {
		return nil
	}
	err := t.diskLog.StoreLogs(logs)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		if n > 0 {
			t.failed(err)
		}
		return err
	}
	t.synced.Store(logs[len(logs)-1].Index)
	for _, l := range t.entries[:n] {
		t.bytes -= entryBytes(l)
	}
	clear(t.entries[:n])
	if t.entries = t.entries[n:]; len(t.entries) == 0 && t.drained != nil {
		close(t.drained)
		t.drained = nil
	}
	if t.err != nil {
		t.err = nil
		up := make(chan struct{})
		t.down.Store(&up)
	}
	t.changed.Broadcast()
	return nil
}

// failed records that the tail could not be written. The caller holds mu.
func (t *tailLog) failed(err error) {
	if t.err == nil {
		close(*t.down.Load())
	}
	t.err = err
	t.changed.Broadcast()
}

// failure returns the error that keeps the tail from being written, or nil.
func (t *tailLog) failure() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// write writes the tail in the background until the log is closed.
func (t *tailLog) write() {
	defer close(t.stopped)
	for {
		select {
		case <-t.wake:
		case <-t.stop:
			return
		}
		for t.pending() && t.settle(nil) != nil {
			select {
			case <-time.After(tailRetry):
			case <-t.stop:
				return
			}
		}
	}
}

// pending reports whether there are entries in memory only.
func (t *tailLog) pending() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries) > 0
}

// waitSynced waits until the entries up to index are on disk. It fails only if the log is closed
// first, or if the disk is failing after end was called.
func (t *tailLog) waitSynced(index uint64) error {
	if t.synced.Load() >= index {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.synced.Load() < index {
		if t.closed || t.ending && t.err != nil {
			return errors.Join(errTailClosed, t.err)
		}
		t.changed.Wait()
	}
	return nil
}

// end makes waitSynced give up on a failing disk.
func (t *tailLog) end() {
	t.mu.Lock()
	t.ending = true
	t.changed.Broadcast()
	t.mu.Unlock()
}

// bounds returns the first and last index of the tail, or zeros if it is empty.
func (t *tailLog) bounds() (first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.entries); n > 0 {
		return t.entries[0].Index, t.entries[n-1].Index
	}
	return 0, 0
}

// FirstIndex returns the first entry's index; 0 if there is none.
func (t *tailLog) FirstIndex() (uint64, error) {
	tail, _ := t.bounds() // read first, because entries only move from the tail to the disk
	first, err := t.diskLog.FirstIndex()
	if err == nil && first == 0 {
		first = tail
	}
	return first, err
}

// LastIndex returns the last entry's index; 0 if there is none.
func (t *tailLog) LastIndex() (uint64, error) {
	if _, last := t.bounds(); last > 0 {
		return last, nil
	}
	return t.diskLog.LastIndex()
}

// GetLog reads an entry.
func (t *tailLog) GetLog(index uint64, l *raft.Log) error {
	t.mu.Lock()
	if n := len(t.entries); n > 0 && index >= t.entries[0].Index {
		if i := index - t.entries[0].Index; i < uint64(n) {
			*l = *t.entries[i]
			t.mu.Unlock()
			return nil
		}
	}
	t.mu.Unlock()
	return t.diskLog.GetLog(index, l)
}

// DeleteRange removes a prefix or a suffix of the log.
func (t *tailLog) DeleteRange(low, high uint64) error {
	t.disk <- struct{}{}
	defer func() { <-t.disk }()
	if first, _ := t.bounds(); first > 0 && high >= first {
		if err := t.settleLocked(nil); err != nil {
			return err
		}
	}
	if low <= t.synced.Load() && high >= t.synced.Load() {
		// Lower synced before the deletion, because different entries will take these indexes.
		t.synced.Store(low - min(low, 1))
	}
	return t.diskLog.DeleteRange(low, high)
}

// Close writes the tail and closes the log.
func (t *tailLog) Close() error {
	err := t.settle(nil)
	if errors.Is(err, errTailClosed) {
		return nil
	}
	t.mu.Lock()
	t.closed = true
	t.changed.Broadcast()
	t.mu.Unlock()
	close(t.stop)
	<-t.stopped
	return errors.Join(err, t.diskLog.Close())
}
