package csidriver

import (
	"net"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/internal/nfsprobe"
)

// Linux gives all NFSv4 mounts of one address the transport of the first. A claim for TCP would then
// be refused as no_rdma, and one for RDMA would use TCP. So a node keeps each address to one transport.

// orderServers returns the addresses in the order in which to try them, and those that the mount
// table shows in use with the other transport. They come last. Those in use with the same transport
// come first, which leaves a free address to the other.
func orderServers(servers []string, rdma bool, table mounts.Table) (ordered, taken []string) {
	if rdma { // also mounts that start at the same time must differ
		servers = slices.Concat(servers[1:], servers[:1])
	}
	same, other := serversUsing(table, rdma), serversUsing(table, !rdma)
	var reused, free []string
	for _, server := range servers {
		switch {
		case other[server]:
			taken = append(taken, server)
		case same[server]:
			reused = append(reused, server)
		default:
			free = append(free, server)
		}
	}
	return slices.Concat(reused, free, taken), taken
}

// probeTimeout is longer than most failovers, so that they do not make a node use a second address.
const probeTimeout = 8 * time.Second

// preferAnswering moves the first servers to the end of the list, in place, as long as they do not answer. A
// mount gives up on a silent address only after three minutes.
func preferAnswering(servers []string, answers func(server string) bool) {
	if len(servers) < 2 {
		return
	}
	if i := slices.IndexFunc(servers, answers); i > 0 {
		copy(servers, slices.Concat(servers[i:], servers[:i]))
	}
}

// answersNFS reports whether an RPC server answers at an address and port in time.
func answersNFS(hostPort string, timeout time.Duration) bool {
	deadline := time.Now().Add(timeout)
	conn, err := net.DialTimeout("tcp", hostPort, timeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	if err = conn.SetDeadline(deadline); err == nil {
		_, err = nfsprobe.Call(conn)
	}
	return err == nil
}

// serversUsing returns the addresses of the NFSv4 mounts that use RDMA, or that do not.
func serversUsing(table mounts.Table, rdma bool) map[string]bool {
	servers := map[string]bool{}
	for _, m := range table {
		if m.Type == "nfs4" && usesRDMA([]string{m.Options["proto"]}) == rdma {
			servers[m.Options["addr"]] = true
		}
	}
	return servers
}
