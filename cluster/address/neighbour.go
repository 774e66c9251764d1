package address

import (
	"context"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/wait"
)

// neighbourPauses are the pauses between the looks for a neighbour's answer.
var neighbourPauses = []time.Duration{5 * time.Millisecond, 95 * time.Millisecond, 300 * time.Millisecond}

// NeighbourAnswers reports whether a host in a subnet of an interface answers ARP or neighbour discovery within
// half a second. The usual firewalls admit these, whichever ports they close. It needs CAP_NET_ADMIN.
func NeighbourAnswers(ctx context.Context, device string, host netip.Addr) (bool, error) {
	k := &linux{netlink: &netlink.Handle{}} // which opens a socket for each request
	found, err := k.netlink.LinkByName(device)
	if err != nil {
		return false, err
	}
	l := link{index: found.Attrs().Index}
	entry, err := k.neighbourEntry(l, host)
	// The caller has just sent packets to the host, so the kernel has an entry unless the host is behind a
	// router. Without an Ethernet address it is still asking, and an administrator's entry proves nothing.
	if err != nil || len(entry.HardwareAddr) == 0 || entry.State&(unix.NUD_PERMANENT|unix.NUD_NOARP) != 0 {
		return false, err
	}
	// In this state the kernel asks again, and meanwhile keeps sending the packets of other connections.
	asking := &netlink.Neigh{LinkIndex: l.index, IP: entry.IP, HardwareAddr: entry.HardwareAddr, State: unix.NUD_PROBE}
	if err := k.netlink.NeighSet(asking); err != nil {
		return false, err
	}
	for _, pause := range neighbourPauses {
		if !wait.Sleep(ctx, pause) {
			return false, ctx.Err()
		}
		entry, err = k.neighbourEntry(l, host)
		if err != nil || entry.State&unix.NUD_REACHABLE != 0 {
			return err == nil, err
		}
	}
	return false, nil
}
