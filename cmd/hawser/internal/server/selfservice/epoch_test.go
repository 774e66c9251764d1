package selfservice

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestEpochsEnd checks that an epoch lasts while its misses continue, and that a pause or many later epochs end it.
func TestEpochsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Service
		first := s.continueEpoch(taskKey{})
		for range 3 {
			time.Sleep(epochPause)
			if s.continueEpoch(taskKey{}) != first {
				t.Error("an epoch has ended although its misses continue")
			}
		}
		time.Sleep(epochPause + time.Second)
		second := s.continueEpoch(taskKey{})
		if second == first {
			t.Error("an epoch has outlasted a pause")
		}
		for uid := range uint32(2 * maxEpochs) {
			s.continueEpoch(taskKey{uid: uid + 1})
		}
		if s.continueEpoch(taskKey{}) == second {
			t.Error("the table of epochs has no bound")
		}
	})
}
