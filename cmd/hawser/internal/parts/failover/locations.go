package failover

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/vfs"
)

// refer makes a volume of another pool absent from the file system.
func (f *FrontEnd) refer(info registry.Volume) {
	f.fs.Refer(vfs.Absent{
		ID: info.ID, Name: info.Name, FSID: vfs.FSID(info.FSID), Changes: uint64(info.Changes),
		Locate: func() vfs.Location {
			r, err := f.cfg.Member.Registry()
			if err != nil {
				return vfs.Location{} // the node is stopping
			}
			return Locate(r, info.ID)
		},
	})
}

// Locate returns where clients reach the pool of a volume: at its floating addresses, or at its
// front-ends' own if it has none. It leaves out those that are down, unless all are.
func Locate(r registry.View, id cluster.VolumeID) vfs.Location {
	info, _ := r.Volume(id)
	return LocatePool(r, info.Pool)
}

// LocatePool is Locate for a pool.
func LocatePool(r registry.View, name string) vfs.Location {
	pool, _ := r.Pool(name)
	l := vfs.Location{Pool: registry.PoolTitle(name), DNSName: pool.DNSName}
	for _, node := range preferring(pool.Nodes, func(n registry.Node) bool { return n.State == registry.NodeUp && n.NFSAddr != "" }) {
		l.Servers = append(l.Servers, ownServers(node)...)
	}
	if len(l.Servers) == 0 || len(pool.Addresses) == 0 {
		return l
	}
	port := l.Servers[0].Port
	l.Servers = nil
	for _, a := range preferring(pool.Addresses, func(a registry.Identity) bool { return a.Serving }) {
		l.Servers = append(l.Servers, vfs.Server{Host: a.Addr.Addr().String(), Port: port, Network: a.Addr.Masked()})
	}
	return l
}

// preferring returns the elements that are good, or all if none is.
func preferring[T any](all []T, good func(T) bool) []T {
	if !slices.ContainsFunc(all, good) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return !good(x) })
}

// ownServers returns the addresses on which a node listens for NFS. The host of its peer address
// stands in for a wildcard.
func ownServers(node registry.Node) (servers []vfs.Server) {
	for listener := range strings.SplitSeq(node.NFSAddr, ",") {
		host, service, _ := net.SplitHostPort(listener)
		port, err := strconv.ParseUint(service, 10, 16)
		if err != nil {
			continue
		}
		if addr, _ := netip.ParseAddr(host); host == "" || addr.IsUnspecified() {
			host, _, _ = net.SplitHostPort(node.PeerAddr)
		}
		servers = append(servers, vfs.Server{Host: host, Port: uint16(port)})
	}
	return servers
}
