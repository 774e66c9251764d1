package address

import (
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hawserfs/hawser/internal/clientnet"
)

// defaultLifetime is the default of Config.Lifetime.
const defaultLifetime = 3 * time.Second

// Locate describes the interface that a Holder with this Interface and Device would choose for an
// address, or that it would choose if that were up. It needs no capability.
func (cfg Config) Locate(p netip.Prefix) (clientnet.Link, error) {
	var k kernel = &linux{netlink: &netlink.Handle{}} // which opens a socket for each request
	if cfg.Device != nil {
		k = deviceKernel{cfg.Device}
	}
	links, err := k.links()
	if err != nil {
		return clientnet.Link{}, err
	}
	return locate(links, cfg.Interface, p), nil
}

func locate(links []link, name string, p netip.Prefix) clientnet.Link {
	static := func(a linkAddr) bool {
		return a.valid > defaultLifetime && a.prefix.Addr().Is4() == p.Addr().Is4() && a.prefix.Addr().IsGlobalUnicast()
	}
	beside := func(a linkAddr) bool { return static(a) && !a.prefix.IsSingleIP() && a.prefix.Contains(p.Addr()) }
	l, _, err := place(links, name, p, defaultLifetime)
	if err != nil && l.name == "" {
		i := slices.IndexFunc(links, func(x link) bool { return name == "" && !x.up && slices.ContainsFunc(x.addrs, beside) })
		if i < 0 {
			return clientnet.Link{}
		}
		l = links[i]
	}
	found := clientnet.Link{Name: l.name}
	for _, match := range []func(linkAddr) bool{beside, static} {
		if i := slices.IndexFunc(l.addrs, match); i >= 0 {
			found.Own = l.addrs[i].prefix.Addr()
			break
		}
	}
	switch {
	case !l.up:
		found.Fault = "interface " + l.name + " is down"
	case l.noCarrier:
		found.Fault = "interface " + l.name + " has no carrier"
	}
	return found
}
