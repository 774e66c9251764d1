package wait

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestDoInTurn checks that slow calls all run, one at a time, and that a hung call costs all callers one wait.
func TestDoInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Flight
		crowd := func(each time.Duration, want error, wantTook time.Duration) {
			t.Helper()
			var callers sync.WaitGroup
			began := time.Now()
			for range 10 {
				callers.Go(func() {
					err := f.DoInTurn(2*time.Second, func() error {
						time.Sleep(each)
						return nil
					})
					if !errors.Is(err, want) {
						t.Errorf("got %v, want %v", err, want)
					}
				})
			}
			callers.Wait()
			if took := time.Since(began); took != wantTook {
				t.Errorf("calls of %v took %v together, want %v", each, took, wantTook)
			}
		}
		crowd(time.Hour, ErrHung, 2*time.Second)
		crowd(time.Second, ErrHung, 0)
		time.Sleep(time.Hour)
		crowd(time.Second, nil, 10*time.Second)
	})
}
