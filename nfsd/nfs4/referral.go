package nfs4

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A volume that another pool serves is an absent file system (RFC 7530 §8, RFC 8881 §11). A file
// handle in it can become the current one, but then every operation fails with NFS4ERR_MOVED,
// except those that ask for fs_locations. That refers a client that is entering the volume to its pool.
// For a client that was using the volume when it moved, see absentStatus.

// ofAbsent holds the attributes that an absent file system has (RFC 8881 §11.4.1).
var ofAbsent = attrSet(proto.AttrFsid, proto.AttrRdattrError, proto.AttrFSLocations, proto.AttrMountedOnFileid)

const (
	nfsPort = 2049
	// maxLocations leaves room below the ten locations that Linux accepts.
	maxLocations = 8
)

// checkPresent refuses an operation on an absent file system. The operations that read
// attributes check for themselves, in absentSubject.
func (c *compound) checkPresent(op proto.Op, flags int) proto.Status {
	switch {
	case flags&needCur == 0, c.at.Absent() == nil:
		return proto.OK
	case op == proto.OpGetattr, op == proto.OpVerify, op == proto.OpNverify:
		return proto.OK
	case op == proto.OpDelegreturn: // see returnsDelegation
		return proto.OK
	}
	return c.absentStatus()
}

// absentSubject is subject for a current file handle in an absent file system.
func (c *compound) absentSubject(asked bitmap) (subject, proto.Status) {
	mayLocate := !c.presented || c.follows()
	if !asked.has(proto.AttrFSLocations) || !mayLocate {
		return subject{}, c.absentStatus()
	}
	a := c.at.Absent()
	return subject{file: c.cur, fsid: a.FSID, mountedOn: c.view.MountedOn(c.cur), absent: a, inJunction: c.crossed}, proto.OK
}

// absentEntry appends the attributes of a directory entry that is the root of an absent file
// system (RFC 8881 §11.4.2).
func (c *compound) absentEntry(asked bitmap, d *vfs.Dirent, a *vfs.Absent) proto.Status {
	s := subject{file: d.File, fsid: a.FSID, mountedOn: d.MountedOn, absent: a, inJunction: c.cur != vfs.Root}
	if asked.any() && !asked.has(proto.AttrFSLocations) {
		if !asked.has(proto.AttrRdattrError) {
			return proto.ErrMoved
		}
		s.rdattrErr = proto.ErrMoved
	}
	c.encodeAttrs(asked.and(ofAbsent), &s)
	return proto.OK
}

// encodeLocations appends an fs_locations4. A file system that is present lists no locations.
func (c *compound) encodeLocations(e *xdr.Encoder, s *subject) {
	if s.absent == nil {
		encodePath(e, "")
		e.Uint32(0)
		return
	}
	// Linux follows a referral only if fs_root is a prefix of the path by which it came. If that
	// path is ambiguous, fs_root is the server's root.
	root := s.absent.Name
	if s.inJunction {
		root = c.view.JunctionPath(&c.req, s.absent.ID)
	}
	encodePath(e, root)
	servers := c.referTo(s.absent.Locate())
	e.Uint32(uint32(len(servers)))
	for _, server := range servers {
		// Each address is a server of its own. One location for all would declare them trunked.
		e.Uint32(1)
		e.String(server)
		encodePath(e, s.absent.Name)
	}
}

// encodePath appends a pathname4.
func encodePath(e *xdr.Encoder, path string) {
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	e.Uint32(uint32(len(names)))
	for _, name := range names {
		e.String(name)
	}
}

// referTo returns the servers of a pool in the order in which the caller should try them.
// Kerberos and TLS authenticate a server by its name, so their clients get the pool's name first.
func (c *compound) referTo(l vfs.Location) (servers []string) {
	if l.DNSName != "" && (c.call.Cred.GSS != nil || c.call.Transport != oncrpc.TransportNone) {
		servers = append(servers, l.DNSName)
	}
	var client, local netip.Addr
	if conn := c.call.Conn; conn != nil {
		client, local = addrOf(conn.RemoteAddr()), addrOf(conn.LocalAddr())
	}
	for _, s := range rankServers(l.Servers, client, local) {
		servers = append(servers, serverName(s))
	}
	return servers[:min(len(servers), maxLocations)]
}

func addrOf(a net.Addr) netip.Addr {
	p, _ := netip.ParseAddrPort(a.String())
	return p.Addr().Unmap()
}

// rankServers orders servers for a client that has connected to the address local. Those on
// the network of either address come first, and then those of the same address family. Among
// equals, rendezvous hashing spreads the clients evenly, while each client gets the same server
// from every node and for every volume of the pool.
func rankServers(servers []vfs.Server, client, local netip.Addr) []vfs.Server {
	distance := func(s vfs.Server) int {
		switch addr, err := netip.ParseAddr(s.Host); {
		case s.Network.Contains(local), s.Network.Contains(client):
			return 0
		case err != nil || addr.Is4() == client.Is4():
			return 1
		}
		return 2
	}
	weight := func(s vfs.Server) uint64 {
		h := fnv.New64a()
		h.Write([]byte(client.String() + " " + serverName(s)))
		// FNV alone barely mixes the last bytes, in which neighbouring addresses differ.
		w := h.Sum64()
		w = (w ^ w>>32) * 0x9e3779b97f4a7c15
		return (w ^ w>>29) * 0xbf58476d1ce4e5b9
	}
	return slices.SortedFunc(slices.Values(servers), func(a, b vfs.Server) int {
		return cmp.Or(cmp.Compare(distance(a), distance(b)), cmp.Compare(weight(a), weight(b)))
	})
}

// serverName returns a server as fs_locations names it. An address with another port than NFS's
// own is a universal address (RFC 8881 §11.16).
func serverName(s vfs.Server) string {
	if _, err := netip.ParseAddr(s.Host); err != nil || s.Port == nfsPort {
		return s.Host
	}
	return fmt.Sprintf("%s.%d.%d", s.Host, s.Port>>8, s.Port&0xff)
}
