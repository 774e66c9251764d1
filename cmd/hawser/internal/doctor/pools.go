package doctor

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

// A resolver returns the addresses of a DNS name.
type resolver func(ctx context.Context, name string) ([]netip.Addr, error)

func lookupName(ctx context.Context, name string) ([]netip.Addr, error) {
	return ask(ctx, func(ctx context.Context) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	})
}

// needsNames reports whether clients can mount with Kerberos or TLS, which verify a server by its name.
func needsNames(c conf.Config) bool {
	return c.NFS.TLSCert != "" || slices.ContainsFunc(c.NFS.Sec, func(flavor string) bool { return flavor != "sys" })
}

// reviewPools checks that clients can be referred to each pool, and fail over within it.
func reviewPools(ctx context.Context, s api.Status, named bool, resolve resolver) (f findings) {
	if !s.Pooled() {
		return nil
	}
	for _, p := range s.Pools {
		for _, advice := range p.Advice {
			f.add(Warning, "pools", "%s", advice).fix("see docs/volumes.md#designing-pools")
		}
		switch {
		case len(p.Volumes) == 0:
		case p.DNSName != "":
			f = append(f, reviewPoolName(ctx, p, resolve)...)
		case named:
			f.add(Warning, "pools", "pool %s has no DNS name, so Kerberos and TLS clients cannot follow referrals to it", p.Name).fix("run `hawser pool set POOL --dns NAME`")
		}
	}
	for _, n := range members(s.Cluster) {
		if n.NFSAddr != "" && !strings.Contains(n.NFSAddr+",", ":2049,") {
			f.add(Warning, "pools", "node %s does not serve port 2049, and Linux follows referrals to no other", n.ID).fix("change its listen.nfs")
		}
	}
	return f.orOK("pools", "%d pools", len(s.Pools))
}

func reviewPoolName(ctx context.Context, p api.Pool, resolve resolver) (f findings) {
	const remedy = "give the name one record for each floating address of the pool, and no other"
	addrs, err := resolve(ctx, p.DNSName)
	if err != nil {
		f.add(Warning, "pools", "the DNS name of pool %s does not resolve on this node: %v", p.Name, err).fix(remedy)
	}
	for _, addr := range addrs {
		floating := slices.ContainsFunc(p.Addresses, func(text string) bool {
			prefix, err := netip.ParsePrefix(text)
			return err == nil && prefix.Addr() == addr.Unmap()
		})
		if !floating {
			f.add(Warning, "pools", "%s resolves to %s, which is not a floating address of pool %s", p.DNSName, addr.Unmap(), p.Name).fix(remedy)
		}
	}
	return f
}

// reviewSpreads is reviewSpread for each pool that has volumes, since addresses stay in their pool.
func reviewSpreads(s api.Status) (f findings) {
	if !s.Pooled() {
		return reviewSpread(s.Cluster, "")
	}
	for _, p := range s.Pools {
		var part member.Status
		for _, n := range s.Cluster.Nodes {
			if registry.PoolTitle(n.Pool) == p.Name {
				part.Nodes = append(part.Nodes, n)
			}
		}
		for _, id := range s.Cluster.Identities {
			if registry.PoolTitle(id.Pool) == p.Name {
				part.Identities = append(part.Identities, id)
			}
		}
		if len(p.Volumes) > 0 {
			f = append(f, reviewSpread(part, " in pool "+p.Name)...)
		}
	}
	return f
}
