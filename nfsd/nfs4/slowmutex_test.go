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

// TestVolumesShareNoMutex holds a mutex for one volume. Another volume must get it, and must not release the first volume's hold.
func TestVolumesShareNoMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu slowMutex
		stuck, other := volumeMutex{slowMutex: &mu, volume: 1}, volumeMutex{slowMutex: &mu, volume: 2}
		stuck.Lock()
		locked := make(chan struct{}, 1)
		go func() {
			stuck.Lock()
			locked <- struct{}{}
		}()
		other.Lock()
		synctest.Wait() // the second holder of the first volume is now waiting
		other.Unlock()
		synctest.Wait()
		if len(locked) > 0 {
			t.Error("one volume has two holders")
		}
		stuck.Unlock()
		<-locked
	})
}
