package nfs4

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowMutex has several goroutines sleep under the mutex. Virtual time must pass while the
// others wait, and the sleeps must not overlap.
func TestSlowMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holders = 5
		var mu slowMutex
		var wg sync.WaitGroup
		began := time.Now()
		for range holders {
			wg.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
			})
		}
		wg.Wait()
		if took := time.Since(began); took != holders*time.Second {
			t.Errorf("%d holders of a second each took %v", holders, took)
		}
	})
}
