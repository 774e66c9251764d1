package group

import (
	"sync/atomic"
	"time"
)

// A retrier repeats the writes whose failure hashicorp/raft does not survive. It
// blocks Raft's main goroutine meanwhile, so the transport rejects requests.
type retrier struct {
	waiting atomic.Int32
	stopped atomic.Bool // set once the member can send nothing any more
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
