package member

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// ParseAddress parses a floating address with its subnet's prefix length, such as 10.0.0.50/24
// or 2001:db8::50/64. It returns EINVAL, with the reason, for anything that cannot be a server's
// address.
func ParseAddress(s string) (netip.Prefix, error) {
	bad := func(reason string) (netip.Prefix, error) {
		return netip.Prefix{}, cluster.EINVAL.Errorf("%q %s", s, reason)
	}
	if _, err := netip.ParseAddr(s); err == nil {
		return bad("has no prefix length: use ADDRESS/PREFIX, such as 10.0.0.50/24 or 2001:db8::50/64")
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return bad("is not a valid address: use ADDRESS/PREFIX, such as 10.0.0.50/24 or 2001:db8::50/64")
	}
	a := p.Addr()
	switch {
	case a.Is4In6():
		return bad("is an IPv4 address written as IPv6: write it as " + a.Unmap().String())
	case a.IsUnspecified(), a.IsMulticast(), a.IsLoopback():
		return bad("is an unspecified, multicast or loopback address")
	case a.IsLinkLocalUnicast():
		return bad("is link-local: clients cannot mount it without naming an interface")
	case p.Bits() == 0:
		return bad("has prefix length 0: use the prefix length of its subnet")
	case a == p.Masked().Addr() && p.Bits() < a.BitLen()-1:
		return bad("is the subnet's network address: use a host address")
	case a.Is4() && p.Bits() < 31 && isBroadcast(p):
		return bad("is the subnet's broadcast address")
	}
	return p, nil
}

func isBroadcast(p netip.Prefix) bool {
	b := p.Addr().As4()
	for bit := p.Bits(); bit < 32; bit++ {
		if b[bit/8]&(0x80>>(bit%8)) == 0 {
			return false
		}
	}
	return true
}

// AddAddress implements [Node.AddAddressIn] and, if named is nil, [Node.AddAddress].
func (fo *failover) AddAddress(ctx context.Context, address, group string, home cluster.NodeID, named *string) (registry.Identity, error) {
	p, err := ParseAddress(address)
	if err != nil {
		return registry.Identity{}, err
	}
	if group != "" {
		if err := registry.CheckName(group, registry.MaxNodeName); err != nil {
			return registry.Identity{}, nameError("group", group, registry.MaxNodeName, err)
		}
	}
	r, err := fo.currentRegistry(ctx)
	if err != nil {
		return registry.Identity{}, err
	}
	if home != "" {
		node, ok := r.Node(home)
		switch {
		case !ok || node.State == registry.NodeRemoved:
			return registry.Identity{}, cluster.ENOENT.Errorf("home node %q for %s not found", home, p)
		case !node.Roles.Has(registry.RoleNFS):
			return registry.Identity{}, cluster.EINVAL.Errorf("node %s cannot be the home of %s: it does not serve NFS", home, p)
		}
	}
	if node, ok := ownedBy(r, p.Addr()); ok {
		return registry.Identity{}, cluster.EINVAL.Errorf("%s is an address of node %s: choose an address that no host uses", p.Addr(), node)
	}
	if i, ok := findAddress(r, p.Addr()); ok {
		return i, exists(i)
	}
	pool, err := addressPool(r, home, named)
	if err != nil {
		return registry.Identity{}, err
	}
	body, err := fo.groups.propose0(ctx, &registry.PutIdentity{Addr: p, Group: group, Home: home, Pool: pool})
	i, malformed := registry.DecodeIdentity(body)
	switch {
	case errors.Is(err, cluster.EEXIST) && malformed == nil:
		return i, exists(i)
	case errors.Is(err, cluster.ENOSPC):
		return i, cluster.ENOSPC.Errorf("cannot add an address: the cluster has used all %d identity numbers", cluster.MaxIdentity)
	case err != nil:
		return i, err
	}
	return i, malformed
}

// addressPool returns the pool of a new address. Unless one is named, that is the pool of its home,
// or else the default pool or the only one with front-ends.
func addressPool(r registry.View, home cluster.NodeID, named *string) (string, error) {
	var serving []string
	for _, p := range r.Pools() {
		if p.Count(registry.RoleNFS) > 0 {
			serving = append(serving, p.Name)
		}
	}
	switch {
	case named != nil && home != "" && r.NodePool(home) != *named:
		return "", cluster.EINVAL.Errorf("home node %s is not in pool %s", home, registry.PoolTitle(*named))
	case home != "":
		return r.NodePool(home), nil
	case named != nil && (*named != "" || r.Pooled()) && !slices.Contains(serving, *named):
		return "", cluster.ENOENT.Errorf("pool %s has no node with the nfs role: see `hawser pool list`", registry.PoolTitle(*named))
	case named != nil:
		return *named, nil
	case len(serving) == 0:
		return "", nil
	case serving[0] != "" && len(serving) > 1:
		return "", cluster.EINVAL.Errorf("the cluster has several pools: choose one of %s with --pool", strings.Join(serving, ", "))
	}
	return serving[0], nil
}

// exists returns the error for adding an address that already exists.
func exists(i registry.Identity) error {
	if i.Retired {
		return cluster.EEXIST.Errorf("address %s is still being removed: try again in a moment", i.Addr)
	}
	return cluster.EEXIST.Errorf("floating address %s already exists", i.Addr)
}

// ownedBy returns the node that has a as a static address.
func ownedBy(r registry.View, a netip.Addr) (cluster.NodeID, bool) {
	for _, node := range r.Nodes() {
		if node.State == registry.NodeRemoved {
			continue
		}
		for hostport := range strings.SplitSeq(node.PeerAddr+","+node.NFSAddr, ",") {
			if own, err := netip.ParseAddrPort(hostport); err == nil && own.Addr().Unmap() == a {
				return node.ID, true
			}
		}
	}
	return "", false
}

// findAddress returns the identity of a floating address.
func findAddress(r registry.View, a netip.Addr) (registry.Identity, bool) {
	for _, i := range r.Identities() {
		if i.Floating() && i.Addr.Addr() == a {
			return i, true
		}
	}
	return registry.Identity{}, false
}

// address returns the current identity of a floating address, given with or without its prefix
// length.
func (fo *failover) address(ctx context.Context, s string) (registry.Identity, error) {
	r, err := fo.currentRegistry(ctx)
	if err != nil {
		return registry.Identity{}, err
	}
	a, err := netip.ParseAddr(s)
	if err != nil {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return registry.Identity{}, cluster.EINVAL.Errorf("%q is not a valid address: use an IP address such as 10.0.0.50", s)
		}
		a = p.Addr()
	}
	i, ok := findAddress(r, a)
	if !ok {
		return i, cluster.ENOENT.Errorf("floating address %s not found: see `hawser address list`", a)
	}
	return i, nil
}

// RemoveAddress implements [Node.RemoveAddress].
func (fo *failover) RemoveAddress(ctx context.Context, s string) error {
	i, err := fo.address(ctx, s)
	if err != nil {
		return err
	}
	remove := &registry.RemoveIdentity{ID: i.ID, Remember: true}
	if _, err := fo.groups.propose0(ctx, remove); err != nil && !errors.Is(err, cluster.ENOENT) {
		return err
	}
	return fo.groups.until(ctx, fmt.Sprintf("the removal of address %s, which continues in the background", i.Addr), func() bool {
		r, err := fo.groups.Registry()
		if err != nil {
			return false
		}
		_, there := r.Identity(i.ID)
		return !there
	})
}

// MoveAddress implements [Node.MoveAddress].
func (fo *failover) MoveAddress(ctx context.Context, s string, to cluster.NodeID) error {
	i, err := fo.address(ctx, s)
	if err != nil {
		return err
	}
	return fo.Handover(ctx, i.ID, to)
}

// Addresses implements [Node.Addresses].
func (fo *failover) Addresses(ctx context.Context) ([]registry.Identity, error) {
	r, err := fo.currentRegistry(ctx)
	if err != nil {
		return nil, err
	}
	var out []registry.Identity
	for _, i := range r.Identities() {
		if i.Floating() {
			out = append(out, i)
		}
	}
	return out, nil
}
