package address

import (
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestLocate pulls a node's cable and shuts its interface down. Locate must tell these from each other,
// and from an address for which the node has no interface.
func TestLocate(t *testing.T) {
	l := newLab(t)
	expect := func(cfg Config, floating string, want clientnet.Link) {
		t.Helper()
		var got clientnet.Link
		matches := testtier.Within(testtier.Guard, func() bool { // the kernel notices a carrier asynchronously
			l.do(t, "n1", func() (err error) {
				got, err = cfg.Locate(netip.MustParsePrefix(floating))
				return err
			})
			return got == want
		})
		if !matches {
			t.Fatalf("%s: got %+v, want %+v", floating, got, want)
		}
	}
	own := netip.MustParseAddr("10.78.0.11")
	expect(Config{}, "10.78.0.50/24", clientnet.Link{Name: "eth0", Own: own})
	expect(Config{}, "fd78::50/64", clientnet.Link{Name: "eth0", Own: netip.MustParseAddr("fd78::11")})
	expect(Config{}, "10.99.0.1/32", clientnet.Link{})
	expect(Config{Interface: "eth0"}, "10.99.0.1/32", clientnet.Link{Name: "eth0", Own: own})
	l.in(t, "hub", "link set n1 down")
	expect(Config{}, "10.78.0.50/24", clientnet.Link{Name: "eth0", Own: own, Fault: "interface eth0 has no carrier"})
	l.in(t, "n1", "link set eth0 down")
	expect(Config{}, "10.78.0.50/24", clientnet.Link{Name: "eth0", Own: own, Fault: "interface eth0 is down"})
}
