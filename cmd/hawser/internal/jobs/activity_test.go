package jobs

import (
	"testing"
	"testing/synctest"
	"time"
)

// Clients count as working until they have named no file for a while.
func TestActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		named := uint64(0)
		a := Activity{FileOps: func() uint64 { return named }}
		for _, x := range []struct {
			after time.Duration
			names uint64
			busy  bool
		}{
			{0, 0, false},
			{time.Hour, 0, false},
			{time.Second, 5, true},
			{time.Second, 0, true},
			{time.Second, 0, false},
			{time.Second, 1, true},
		} {
			time.Sleep(x.after)
			named += x.names
			if got := a.Busy(); got != x.busy {
				t.Errorf("%v later, %d files named: %v", x.after, x.names, got)
			}
		}
	})
}
