package oncrpc

import (
	"testing"
	"testing/synctest"
)

func TestSmallCallOvertakesBulk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, stop := budget{max: 16 << 20}, make(chan struct{})
		defer close(stop)
		for range 20 {
			go b.acquire(1<<20, stop)
		}
		synctest.Wait()
		noWait := make(chan struct{})
		close(noWait)
		if _, ok := b.acquire(smallCall, noWait); !ok {
			t.Error("a small call had to wait behind large ones")
		}
		if _, ok := b.acquire(smallCall+1, noWait); ok {
			t.Error("a large call skipped the queue")
		}
	})
}
