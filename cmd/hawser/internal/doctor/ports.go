package doctor

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/parse"
)

const dialTimeout = 3 * time.Second

type listener struct{ setting, addr string }

func listeners(c conf.Config) []listener {
	list := []listener{{"listen.peer", c.Listen.Peer}, {"listen.metrics", c.Listen.Metrics}, {"listen.web", c.Listen.Web}, {"listen.api", c.Listen.API}}
	if hasRole(c, "nfs") {
		for _, addr := range c.Listen.NFS {
			list = append(list, listener{"listen.nfs", addr})
		}
	}
	return slices.DeleteFunc(list, func(l listener) bool { return l.addr == "" })
}

func checkFreePorts(ctx context.Context, c conf.Config) (f findings) {
	for _, l := range listeners(c) {
		addr, err := bounded(ctx, func() (*net.TCPAddr, error) { return net.ResolveTCPAddr("tcp", l.addr) })
		if err == nil {
			err = tryBind(addr)
		}
		remedy := "use one of this machine's addresses, from `ip addr`"
		switch {
		case err == nil:
			f.add(OK, "ports", "%s (%s) is free", l.addr, l.setting)
			continue
		case errors.Is(err, unix.EADDRINUSE):
			remedy = "stop the program that `ss -ltnp` shows; for the kernel's NFS server, run `systemctl disable --now nfs-server`"
		case errors.Is(err, unix.EACCES):
			remedy = "run as root or with CAP_NET_BIND_SERVICE"
		}
		f.add(Error, "ports", "cannot listen on %s (%s): %v", l.addr, l.setting, err).fix("%s", remedy)
	}
	return f
}

// tryBind binds without listening, so that a server that starts meanwhile still gets the port.
func tryBind(a *net.TCPAddr) error {
	family, addr := unix.AF_INET, unix.Sockaddr(&unix.SockaddrInet4{Port: a.Port})
	if ip := a.IP.To4(); ip != nil {
		addr = &unix.SockaddrInet4{Port: a.Port, Addr: [4]byte(ip)}
	} else if a.IP != nil {
		v6 := &unix.SockaddrInet6{Port: a.Port, Addr: [16]byte(a.IP)}
		if link, err := net.InterfaceByName(a.Zone); err == nil {
			v6.ZoneId = uint32(link.Index)
		}
		family, addr = unix.AF_INET6, v6
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(fd, addr), unix.Close(fd))
}

// A subnet is an address of one of this machine's interfaces.
type subnet struct {
	*net.IPNet
	mtu int
}

// localSubnets omits what it cannot read.
func localSubnets() (list []subnet) {
	links, _ := net.Interfaces()
	for _, link := range links {
		addrs, _ := link.Addrs()
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok {
				list = append(list, subnet{n, link.MTU})
			}
		}
	}
	return list
}

func reviewAddresses(c conf.Config, subnets []subnet) (f findings) {
	if parse.IsLoopback(c.Listen.Advertise) {
		f.add(Warning, "ports", "other machines cannot reach the peer address %s", c.Listen.Advertise).fix("set listen.peer and listen.nfs to this machine's static address")
	}
	if !hasRole(c, "nfs") {
		return f
	}
	if len(f) == 0 && len(c.Addresses.Floating) == 0 && !slices.ContainsFunc(c.Listen.NFS, exposed) {
		f.add(Warning, "ports", "listen.nfs has only loopback addresses").fix("set it to this machine's static address")
	}
	if name := c.Addresses.Interface; name != "" {
		if _, err := net.InterfaceByName(name); err != nil {
			f.add(Error, "ports", "there is no interface %s", name).fix("set addresses.interface to a name from `ip link`")
		}
		return f
	}
	for _, text := range c.Addresses.Floating {
		a, _ := conf.ParseFloating(text) // validated by Load
		if !slices.ContainsFunc(subnets, func(s subnet) bool { return s.Contains(a.Prefix.Addr().AsSlice()) }) {
			f.add(Error, "ports", "the floating address %v is in none of this machine's subnets", a.Prefix).
				fix("use a free address of the nodes' subnet, or set addresses.interface and addresses.hook")
		}
	}
	return f
}

func exposed(addr string) bool { return addr != "" && !parse.IsLoopback(addr) }

// checkPaths probes the members' MTUs and NFS ports. checkHosts covers their peer ports.
func checkPaths(ctx context.Context, c conf.Config, s member.Status) findings {
	var peers []string
	for _, n := range members(s) {
		if host, _, err := net.SplitHostPort(n.PeerAddr); err == nil && n.ID != s.Self && exposed(n.PeerAddr) {
			peers = append(peers, host)
		}
	}
	var f findings
	addrs := nfsAddrs(s, exposed(c.Listen.Advertise))
	for i, err := range parallel(addrs, func(addr string) error { return connect(ctx, addr) }) {
		if err != nil {
			f.add(Warning, "ports", "cannot reach NFS at %s: %v", addrs[i], err).fix("check that its node runs, and that firewalls admit the clients and the nodes to that port")
		}
	}
	return append(checkMTU(ctx, peers), f.orOK("ports", "%d NFS addresses accept connections", len(addrs))...)
}

// nfsAddrs returns the members' own NFS addresses and the floating ones that they serve.
func nfsAddrs(s member.Status, skipLoopback bool) (addrs []string) {
	for _, n := range members(s) {
		host, port, err := net.SplitHostPort(n.NFSAddr)
		if err != nil || !strings.Contains(n.Roles, "nfs") {
			continue
		}
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host, _, _ = net.SplitHostPort(n.PeerAddr)
		}
		if addr := net.JoinHostPort(host, port); exposed(addr) || !skipLoopback {
			addrs = append(addrs, addr)
		}
		for _, id := range s.Identities {
			if ip, _, floating := strings.Cut(id.Address, "/"); floating && id.Node == n.ID && id.State == "serving" {
				addrs = append(addrs, net.JoinHostPort(ip, port))
			}
		}
	}
	return addrs
}

func connect(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return errors.Unwrap(err) // without the address
	}
	return conn.Close()
}
