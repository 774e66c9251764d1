package group

import (
	"sync/atomic"
	"time"
)

// hashicorp/raft v1.7.3 mishandles several errors of its stores. This is what it does
// with each, and what this package does about it.
//
// StoreLogs:
//   - For commands, barriers and no-ops, a leader steps down and a follower rejects the
//     request. That is safe.
//   - A leader adopts a configuration that it failed to store. The entry therefore stays
//     in the tail (tailLog.storeConfiguration), or else the write is retried.
//   - A follower that has just removed conflicting entries still counts them. The write
//     is retried, and checksums are verified before the removal (transport.prepareAppend).
//
// DeleteRange:
//   - The removal of conflicting entries may have taken effect, so it is retried.
//   - After a snapshot the error is ignored. The next append removes the old log.
//
// GetLog:
//   - A leader retries the entry forever, unless the error is ErrLogNotFound. That is
//     returned for what the state machine has, so that a snapshot is sent instead. An
//     error for a later entry makes the compactor flush the state machine.
//   - A follower rejects the request; see also logStore.skipCompacted.
//   - For a committed entry that is not yet applied, the library panics. That is safe: the
//     next start checks the log (logStore.repair).
//
// The stable store:
//   - The library panics if it cannot store the term, so that write is retried.
//   - A vote is two writes, whose order is unsafe. voteStore reverses it.
//   - If a vote cannot be read or stored, the library refuses it. That is safe.
//
// The snapshot store and Restore: the library reports the error to the leader, which
// sends the snapshot again. A Restore that fails leaves the state as it was.
//
// FirstIndex and LastIndex: the library fails to start, or keeps the log that a snapshot
// has replaced, which the next append removes.

// A retrier repeats the writes whose failure hashicorp/raft does not survive. It blocks
// Raft's main goroutine meanwhile, so the transport neither accepts nor sends requests.
type retrier struct {
	waiting atomic.Int32
	stopped atomic.Bool // set once the member can no longer send anything
}

// do calls write until it succeeds or the member has stopped.
func (r *retrier) do(write func() error) error {
	err := write()
	if err == nil {
		return nil
	}
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	for err != nil && !r.stopped.Load() {
		time.Sleep(tailRetry)
		err = write()
	}
	return err
}
