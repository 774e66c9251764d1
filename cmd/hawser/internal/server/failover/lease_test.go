package failover

import (
	"context"
	"testing"
)

func TestAwaitLease(t *testing.T) {
	stopping, cancel := context.WithCancel(t.Context())
	cancel()
	f, leased := &FrontEnd{ctx: stopping, obsolete: make(chan struct{})}, make(chan struct{})
	if f.awaitLease(t.Context(), leased) {
		t.Error("confirmed a writer without the lease")
	}
	close(leased)
	if !f.awaitLease(t.Context(), leased) {
		t.Error("refused a writer under the lease")
	}
	f.restart("takeover")
	if f.awaitLease(t.Context(), leased) {
		t.Error("confirmed a writer under a lease that was renewed after a takeover")
	}
}
