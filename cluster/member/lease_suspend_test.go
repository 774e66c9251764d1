//go:build mutation

package member

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/leaseclock"
)

func TestServingLeaseExpiresDuringSuspend(t *testing.T) {
	var lease servingLease
	sent := leaseclock.Now()
	if lease.acknowledged(sent, time.Hour); !lease.Valid() {
		t.Fatal("an acknowledged heartbeat gives no lease")
	}
	leaseclock.SimulateSuspend(time.Hour)
	if lease.Valid() {
		t.Fatal("the lease outlasted the suspension")
	}
	if lease.acknowledged(sent, time.Hour); lease.Valid() {
		t.Fatal("a heartbeat from before the suspension renewed the lease")
	}
}
