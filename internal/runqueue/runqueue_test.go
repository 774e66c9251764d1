package runqueue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestGate queues callers at a closed gate. They must pass in order, as many as there is room for,
// and slowly even if there is none.
func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var room, passed atomic.Int64
		g := Gate{room: func() int { return int(room.Swap(0)) }}
		order := make(chan int, 10)
		for i := range cap(order) {
			go func() {
				g.Pass()
				order <- i
				passed.Add(1)
			}()
			synctest.Wait()
		}
		time.Sleep(pollEvery / 2)
		for _, step := range []struct{ room, polls, passed int64 }{{0, maxClosedPolls - 1, 0}, {0, 1, 1}, {3, 1, 4}, {0, 2, 4}, {100, 1, 10}} {
			before := passed.Load()
			room.Store(step.room)
			time.Sleep(time.Duration(step.polls) * pollEvery)
			if passed.Load() != step.passed {
				t.Fatalf("after %+v, %d callers have passed", step, passed.Load())
			}
			for range step.passed - before {
				if caller := <-order; int64(caller) >= step.passed {
					t.Errorf("caller %d is among the first %d", caller, step.passed)
				}
			}
		}
	})
}
