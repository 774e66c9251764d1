package failover

import (
	"context"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
)

// Group 0 lists an NFSv3 client when it asks for a lock. It lacks those whose locks are older than the list, and those
// that the list has displaced or a recovery of group 0 has lost. So the holders of the dropped locks are listed as well.

// listHolders lists the NFSv3 clients of some dropped locks as hosts that have yet to be told.
//
// A client heeds only a notice from the address that it has mounted, which a lock has only in its digest. If the digest
// does not reveal the address, a client that is not listed at all is listed for each address of the pool.
func (m hostMonitor) listHolders(ctx context.Context, r registry.View, dropped iter.Seq[*volume.LockInfo]) error {
	owners := map[volume.LockOwner]nlmhost.Owner{}
	for l := range dropped {
		if o, ok := nlmhost.Decode(l.Wire); ok {
			owners[l.Owner] = o
		}
	}
	if len(owners) == 0 {
		return nil
	}
	inPool, local, listed := m.poolServers(r), sync.OnceValue(m.localServers), listedClients(r, m.grace.pool)
	for digest, o := range owners {
		hosts := m.serverOfLock(inPool, o, digest)
		if hosts == nil {
			hosts = m.serverOfLock(local(), o, digest)
		}
		holder := registry.LockHost{}
		if hosts != nil {
			holder = hosts[0]
		}
		holder.Client = o.Addr
		m.grace.holders.Store(holder, nil)
		if hosts == nil && !listed[o.Addr] {
			hosts = inPool
		}
		for _, h := range hosts {
			h.Client = o.Addr
			if _, known := r.LockHost(h); known {
				continue
			}
			if err := m.member.PutLockHost(ctx, h, m.grace.ended); err != nil {
				return err
			}
		}
	}
	return nil
}

// isHolder reports whether listHolders has found a dropped lock that may belong to a host.
func (g *gracePeriod) isHolder(h registry.LockHost) bool {
	_, atServer := g.holders.Load(h)
	_, anywhere := g.holders.Load(registry.LockHost{Client: h.Client})
	return atServer || anywhere
}

func (g *gracePeriod) holdersAmong(hosts []registry.LockHost) []registry.LockHost {
	return slices.DeleteFunc(slices.Clone(hosts), func(h registry.LockHost) bool { return !g.isHolder(h) })
}

// awaitsReclaim reports whether a host has dropped locks, and has sent no reclaim to this front-end.
func (g *gracePeriod) awaitsReclaim(h registry.LockHost) bool {
	_, reclaiming := g.reclaiming.Load(h)
	return !reclaiming && g.isHolder(h)
}

// serverOfLock returns the server at which a Linux client would have taken the lock with a digest, or nil.
func (m hostMonitor) serverOfLock(servers []registry.LockHost, o nlmhost.Owner, digest volume.LockOwner) []registry.LockHost {
	key := nlmhost.Key(stateKey(m.cluster.Key))
	handle := fmt.Sprintf("%d@%s", o.SVID, o.Name)
	for _, h := range servers {
		if key.Digest(o, handle, h.Server) == digest {
			return []registry.LockHost{h}
		}
	}
	return nil
}

// poolServers returns a host without a Client for each address at which group 0 knows the pool to serve.
func (m hostMonitor) poolServers(r registry.View) (servers []registry.LockHost) {
	for _, i := range r.Identities() {
		if i.Retired || r.IdentityPool(i) != m.grace.pool {
			continue
		}
		if i.Floating() {
			servers = append(servers, registry.LockHost{Identity: i.ID, Server: i.Addr.Addr()})
			continue
		}
		node, _ := r.Node(i.Home)
		for _, s := range ownServers(node) {
			if addr, err := netip.ParseAddr(s.Host); err == nil {
				servers = append(servers, registry.LockHost{Identity: i.ID, Server: addr})
			}
		}
	}
	return servers
}

// localServers is poolServers for the addresses of this machine, on all of which the node may listen.
func (m hostMonitor) localServers() (servers []registry.LockHost) {
	addrs, _ := net.InterfaceAddrs() // after an error, the client is treated like one that is not Linux
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			servers = append(servers, registry.LockHost{Identity: m.own.Load().id.ID, Server: p.Addr()})
		}
	}
	return servers
}

func listedClients(r registry.View, pool string) map[netip.Addr]bool {
	listed := map[netip.Addr]bool{}
	told, untold, missed := r.LockHosts(pool)
	for _, h := range slices.Concat(told, untold, missed) {
		listed[h.Client] = true
	}
	return listed
}
