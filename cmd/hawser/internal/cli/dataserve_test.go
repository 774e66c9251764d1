package cli

import (
	"net/netip"
	"testing"
)

func TestDataServeDefaultsToLoopback(t *testing.T) {
	listen := dataServe().Flag("listen").DefValue
	if addr, err := netip.ParseAddrPort(listen); err != nil || !addr.Addr().IsLoopback() {
		t.Errorf("got %q, %v; want a loopback address", listen, err)
	}
}
