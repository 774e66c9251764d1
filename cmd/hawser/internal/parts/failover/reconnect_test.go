package failover

import (
	"testing"
	"time"
)

// TestTimeToReconnect checks the reconnection time that the manual states for a short, the default and a long lease.
func TestTimeToReconnect(t *testing.T) {
	for lease, want := range map[int]int{10: 90, 60: 90, 300: 330} {
		if got := timeToReconnect(time.Duration(lease) * time.Second); got != time.Duration(want)*time.Second {
			t.Errorf("with a lease of %d s, got %v, want %d s", lease, got, want)
		}
	}
}
