package address

import (
	"net"
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestNeighbourAnswers checks that a neighbour answers over IPv4 and IPv6, and that it no longer does once
// its switch port is dead, although the kernel still knows its Ethernet address.
func TestNeighbourAnswers(t *testing.T) {
	l := newLab(t)
	hosts := []netip.Addr{netip.MustParseAddr("10.78.0.12"), netip.MustParseAddr("fd78::12")}
	answers := func(host netip.Addr) (answered bool) {
		l.do(t, "n1", func() error {
			conn, err := net.Dial("udp", netip.AddrPortFrom(host, 9).String())
			if err != nil {
				return err
			}
			defer conn.Close()
			_, _ = conn.Write(nil) // it only makes the kernel look for the neighbour
			answered, err = NeighbourAnswers(t.Context(), "eth0", host)
			return err
		})
		return answered
	}
	for _, host := range hosts {
		testtier.Eventually(t, "the neighbour answers", func() bool { return answers(host) })
	}
	l.in(t, "hub", "link set n2 nomaster")
	for _, host := range hosts {
		if answers(host) {
			t.Errorf("%s answers through a dead port", host)
		}
	}
}
