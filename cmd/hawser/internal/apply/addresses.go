package apply

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

var addressSection = section{name: "addresses", plan: planAddresses, dump: dumpAddresses}

func planAddresses(ctx context.Context, p *planner, list *yaml.Node) {
	status, ok := load(ctx, p, list, p.client.Status)
	if !ok {
		return
	}
	current := status.Cluster.Identities
	p.eachEntry(ctx, list, []string{"address", "group", "home", "pool"}, func(ctx context.Context, e *entry) error {
		prefix := value(e, "address", netip.Prefix{}, member.ParseAddress)
		req := api.AddressRequest{Address: prefix.String(), Group: value(e, "group", "", parseNodeName), Home: value(e, "home", "", parseNodeName)}
		ip := prefix.Addr().String()
		if err := p.declare(e, "address", ip); err != nil {
			return err
		}
		var err error
		if req.Pool, err = p.poolOf(ctx, e); err != nil {
			return err
		}
		if old, found := FindAddress(current, prefix.Addr()); found {
			return CheckExistingAddress(old, req)
		}
		p.add(Change{Action: Create, Kind: "address", Name: req.Address, To: addressOptions(req.Group, req.Home, req.Pool).String(), run: func(ctx context.Context) error {
			return p.client.AddAddress(ctx, req)
		}})
		return cmp.Or(checkNewAddress(status.Cluster.Nodes, prefix.Addr(), req.Home), checkHomePool(status.Cluster.Nodes, req),
			p.reserve("floating addresses and NFS nodes", len(current), int(cluster.MaxIdentity)))
	})
	for _, a := range current {
		if ip, _, floating := strings.Cut(a.Address, "/"); floating && a.State != "removing" {
			p.noticeUnlisted("address", ip)
		}
	}
}

// FindAddress returns the floating address that has an IP address.
func FindAddress(all []member.IdentityStatus, ip netip.Addr) (_ member.IdentityStatus, found bool) {
	for _, a := range all {
		if strings.HasPrefix(a.Address, ip.String()+"/") {
			return a, true
		}
	}
	return member.IdentityStatus{}, false
}

// CheckExistingAddress returns an error if an address differs from what req gives, or is being removed.
func CheckExistingAddress(old member.IdentityStatus, req api.AddressRequest) error {
	switch home := string(old.Home); {
	case old.State == "removing":
		return fmt.Errorf("address %s is still being removed: retry in a moment", old.Address)
	case req.Pool != "" && req.Pool != registry.PoolTitle(old.Pool):
		return fmt.Errorf("address %s is in pool %s, and cannot be moved: unmount its clients and run `hawser address remove` first", old.Address, registry.PoolTitle(old.Pool))
	case req.Address != old.Address:
		return fmt.Errorf("address %s exists with another prefix length, and cannot be changed: unmount its clients and run `hawser address remove` first", old.Address)
	case cmp.Or(req.Group, old.Group) != old.Group || cmp.Or(req.Home, home) != home:
		return fmt.Errorf("address %s exists with group %q and home %q, and cannot be changed: unmount its clients and run `hawser address remove` first", old.Address, old.Group, home)
	}
	return nil
}

func checkNewAddress(nodes []member.NodeStatus, addr netip.Addr, home string) error {
	validHome := home == ""
	for _, n := range nodes {
		if n.State == "removed" {
			continue
		}
		validHome = validHome || string(n.ID) == home && slices.Contains(strings.Split(n.Roles, ","), "nfs")
		for text := range strings.SplitSeq(n.PeerAddr+","+n.NFSAddr, ",") {
			if own, err := netip.ParseAddrPort(text); err == nil && own.Addr().Unmap() == addr {
				return fmt.Errorf("%s is an address of node %s: choose an address that no host uses", addr, n.ID)
			}
		}
	}
	if !validHome {
		return fmt.Errorf("home %s is not a node with the nfs role: see `hawser node list`", home)
	}
	return nil
}

func checkHomePool(nodes []member.NodeStatus, req api.AddressRequest) error {
	for _, n := range nodes {
		if pool := registry.PoolTitle(n.Pool); string(n.ID) == req.Home && cmp.Or(req.Pool, pool) != pool {
			return fmt.Errorf("home %s is in pool %s, not in pool %s", req.Home, pool, req.Pool)
		}
	}
	return nil
}

func addressOptions(group, home, pool string) record {
	return slices.DeleteFunc(record{text("group", group), text("home", home), text("pool", pool)}, func(f field) bool { return f.value.Value == "" })
}

func dumpAddresses(ctx context.Context, d *dumper) (list []record, _ error) {
	all, err := d.client.Addresses(ctx)
	for _, a := range all {
		if a.State != "removing" {
			if d.pools != nil {
				a.Pool = registry.PoolTitle(a.Pool)
			}
			list = append(list, append(record{text("address", a.Address)}, addressOptions(a.Group, string(a.Home), a.Pool)...))
		}
	}
	return list, err
}
