package guard

import (
	"crypto/sha256"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// A Guard applies exports to a file system. It is safe for concurrent use.
type Guard struct {
	fs      vfs.FS
	exports *exports.Service
	key     [32]byte

	recorder fileaudit.Recorder

	conns  sync.Map    // *oncrpc.Conn to *connection
	direct *connection // of calls without a connection
}

// New returns a Guard. The secret
// authenticates file handles, so it must be permanent and equal for all nodes and protocols.
func New(fs vfs.FS, service *exports.Service, secret [32]byte) *Guard {
	g := &Guard{fs: fs, exports: service, key: sha256.Sum256(append([]byte("hawser scoped handle\x00"), secret[:]...))}
	g.direct = g.newConnection(netip.AddrPort{})
	return g
}

// A connection caches the Views of one TCP connection.
type connection struct {
	host       string
	privileged bool
	client     *exports.Client
	views      [len(flavors) * len(transports)]atomic.Pointer[View]
}

const firstUnprivilegedPort = 1024

func (g *Guard) newConnection(peer netip.AddrPort) *connection {
	c := &connection{client: g.exports.Client(peer.Addr())}
	if peer.IsValid() {
		c.host, c.privileged = peer.Addr().String(), peer.Port() < firstUnprivilegedPort
	}
	return c
}

func (g *Guard) connection(conn *oncrpc.Conn) *connection {
	if conn == nil {
		return g.direct
	}
	c, ok := g.conns.Load(conn)
	if !ok {
		peer, _ := netip.ParseAddrPort(conn.RemoteAddr().String()) // an invalid address matches only "*"
		if c, ok = g.conns.LoadOrStore(conn, g.newConnection(peer)); !ok {
			conn.OnClose(func() { g.conns.Delete(conn) })
		}
	}
	return c.(*connection)
}

var (
	flavors    = [...]exports.Flavor{exports.None, exports.Sys, exports.Krb5, exports.Krb5i, exports.Krb5p}
	transports = [...]exports.Transports{
		oncrpc.TransportNone: exports.Plain, oncrpc.TransportTLS: exports.TLS, oncrpc.TransportMTLS: exports.MutualTLS,
	}
)

// flavorIndex returns the position of a credential's flavor in flavors.
func flavorIndex(cred *oncrpc.Cred) int {
	switch {
	case cred.Sys != nil:
		return 1
	case cred.GSS == nil:
		return 0
	case cred.GSS.Service == oncrpc.GSSIntegrity:
		return 3
	case cred.GSS.Service == oncrpc.GSSPrivacy:
		return 4
	}
	return 2
}

// View returns what the caller may reach under the current exports.
func (g *Guard) View(call *oncrpc.Call) *View {
	c := g.connection(call.Conn)
	access := c.client.Access()
	flavor := flavorIndex(&call.Cred)
	slot := flavor*len(transports) + int(call.Transport)
	v := c.views[slot].Load()
	if v == nil || v.access != access {
		who := caller{
			flavor: flavors[flavor], transport: transports[call.Transport],
			trustedPort: c.privileged || call.Cred.GSS != nil, rdma: call.Conn != nil && call.Conn.RDMA(),
		}
		v = newView(g, access, who)
		v.host, v.security = c.host, v.security|uint8(slot)<<1
		if who.trustedPort {
			v.security |= securityTrustedPort
		}
		v.nameHost()
		c.views[slot].Store(v)
	}
	return v
}
