package vfs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

// TestDirtySpace checks that writes wait in order, that one which gives up lets the next one in, and
// that none waits forever after the limit has changed.
func TestDirtySpace(t *testing.T) { synctest.Test(t, testDirtySpace) }

func testDirtySpace(t *testing.T) {
	s, a := newDirtySpace(10), dirtyAccount{volume: 1}
	enqueue := func(ctx context.Context, n int64) <-chan error {
		done := make(chan error, 1)
		go func() { done <- s.acquire(ctx, a, ioqueue.Client(1), n, func() {}) }()
		synctest.Wait()
		return done
	}
	expect := func(done <-chan error, want error, used int64) {
		t.Helper()
		synctest.Wait()
		if err := <-done; !errors.Is(err, want) || s.used.Load() != used {
			t.Fatalf("got %v with %d bytes in use, want %v with %d", err, s.used.Load(), want, used)
		}
	}
	if !s.tryAcquire(a, 6) || s.tryAcquire(a, 5) || s.nearlyFull() {
		t.Fatal("6 of 10 bytes must fit, and leave no space for 5")
	}
	ctx, cancel := context.WithCancel(t.Context())
	large, small := enqueue(ctx, 5), enqueue(t.Context(), 1)
	if s.tryAcquire(a, 1) || !s.nearlyFull() {
		t.Error("a write has passed those that wait, or no flush is due")
	}
	cancel()
	expect(large, context.Canceled, 7)
	expect(small, nil, 7)

	waiting := enqueue(t.Context(), 5)
	s.resize(12)
	expect(waiting, nil, 12)
	waiting = enqueue(t.Context(), 5)
	s.resize(4)
	s.release(a, 12)
	expect(waiting, nil, 5)
}
