package watchdog

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
)

// maxMessage bounds a message, in bytes.
const maxMessage = 64 << 10

// server is the file descriptor of the socket to the server.
const server = 3

// rdmaDisconnectTime is how long the addresses of an RDMA server stay after its exit. Meanwhile the
// kernel disconnects the clients and rejects their first attempts to reconnect, and it needs the
// addresses for both. If an address is removed while software RoCE sends such a message, the
// device's management queue pair fails, and the device makes no more connections.
const rdmaDisconnectTime = 250 * time.Millisecond

// Duties are the watchdog's actions after the server has exited: removing the addresses, and
// sending the process-exit notice.
type Duties struct {
	TakeOff func([]netip.Prefix) error
	Tell    func(member.Obituary) error
}

// Run is the main function of the watchdog process. It returns once the server has exited and
// the duties are done, or with an error if no Sentinel started the process.
func Run(d Duties, log *slog.Logger) error {
	// A service manager signals all processes of a service. This one must live until the server
	// kills it or has exited.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	var orders Orders
	held := map[uint64]int{}
	buf, oob := make([]byte, maxMessage), make([]byte, unix.CmsgSpace(4))
	for {
		n, rights, _, _, err := unix.Recvmsg(server, buf, oob, unix.MSG_CMSG_CLOEXEC)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		var m message
		if err := json.Unmarshal(buf[:n], &m); err != nil {
			return err
		}
		switch {
		case m.Hold != 0:
			// The descriptor is missing if this process has too many open files.
			if fd, ok := received(oob[:rights]); ok {
				held[m.Hold] = fd
			}
		case m.Drop != 0:
			if fd, ok := held[m.Drop]; ok {
				delete(held, m.Drop)
				_ = unix.Close(fd)
			}
		case m.Orders != nil:
			orders = *m.Orders
		}
	}
	if orders.RDMA {
		time.Sleep(rdmaDisconnectTime)
	}
	faults := []error{d.TakeOff(orders.Addresses)}
	for _, fd := range held {
		orders.Obituary.AddConn(endOf(fd, unix.Getsockname).Addr(), endOf(fd, unix.Getpeername))
		_ = unix.Close(fd)
	}
	log.Warn("server exited unexpectedly", "connections", len(held), "addresses", orders.Addresses)
	return errors.Join(append(faults, d.Tell(orders.Obituary))...)
}

// endOf returns one end of a connection, or the zero value if the connection has been reset.
func endOf(fd int, name func(int) (unix.Sockaddr, error)) netip.AddrPort {
	end, _ := name(fd)
	switch end := end.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(end.Addr), uint16(end.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(end.Addr), uint16(end.Port))
	}
	return netip.AddrPort{}
}

// received returns the file descriptor that accompanied a message.
func received(oob []byte) (fd int, ok bool) {
	all, err := unix.ParseSocketControlMessage(oob)
	if err != nil || len(all) != 1 {
		return -1, false
	}
	fds, err := unix.ParseUnixRights(&all[0])
	if err != nil || len(fds) != 1 {
		return -1, false
	}
	return fds[0], true
}
