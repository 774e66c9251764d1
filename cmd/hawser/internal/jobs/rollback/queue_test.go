package rollback

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		started, finish := 0, make(chan struct{})
		run := func() error {
			started++
			<-finish
			return nil
		}
		for range 2 {
			go func() { _ = q.Do(t.Context(), 1, 1, run) }()
		}
		if synctest.Wait(); started != 1 {
			t.Errorf("%d rollbacks of one directory run, want 1", started)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := q.Do(canceled, 1, 1, run); !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled wait returned %v", err)
		}
		if err := q.Do(t.Context(), 1, 2, func() error { return nil }); err != nil {
			t.Errorf("another directory: %v", err)
		}
		close(finish)
		if synctest.Wait(); started != 2 {
			t.Errorf("%d rollbacks have run, want 2", started)
		}
	})
}
