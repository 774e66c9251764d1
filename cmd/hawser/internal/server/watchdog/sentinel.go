package watchdog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
)

// Orders is the watchdog's configuration, on which it acts if the server exits unexpectedly.
type Orders struct {
	Addresses []netip.Prefix  `json:"addresses"` // to remove from their interfaces
	Obituary  member.Obituary `json:"obituary"`  // to send to the other nodes
	RDMA      bool            `json:"rdma"`      // the addresses may have RDMA clients
}

// A message is sent from the server to its watchdog.
type message struct {
	Hold   uint64  `json:"hold,omitempty"` // id of a connection whose descriptor accompanies the message
	Drop   uint64  `json:"drop,omitempty"` // id of a held connection to close
	Orders *Orders `json:"orders,omitempty"`
}

// sendTimeout bounds how long the server waits for its watchdog to read.
var sendTimeout = unix.Timeval{Sec: 1}

// A Sentinel is the server's handle on its watchdog process, which starts once the node has a
// floating address. A nil Sentinel does nothing.
type Sentinel struct {
	log     *slog.Logger
	command []string
	wg      sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	socket  int // connected to the process; -1 if none is running
	process *os.Process
	last    uint64 // the latest connection id
	orders  []byte // as last sent to the process
}

// New returns a Sentinel whose process is command, which must call Run.
func New(log *slog.Logger, command ...string) *Sentinel {
	return &Sentinel{log: log, command: command, socket: -1}
}

// start starts the process. The caller holds mu.
func (s *Sentinel) start() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	theirs := os.NewFile(uintptr(pair[1]), "sentinel")
	defer theirs.Close()
	cmd := exec.Command(s.command[0], s.command[1:]...)
	cmd.Args[0] = os.Args[0]
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stderr = os.Stderr
	if err = unix.SetsockoptTimeval(pair[0], unix.SOL_SOCKET, unix.SO_SNDTIMEO, &sendTimeout); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		_ = unix.Close(pair[0])
		return err
	}
	s.socket, s.process, s.orders = pair[0], cmd.Process, nil
	s.wg.Go(func() {
		_ = cmd.Wait() // it was killed, by giveUp or from outside
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.socket == pair[0] {
			s.giveUp(errors.New("watchdog process exited"))
		}
		// Close the socket only now. A running watchdog would conclude that the server has
		// exited.
		_ = unix.Close(pair[0])
	})
	return nil
}

// giveUp kills the process, which closes its duplicates of the connections. The caller holds mu.
func (s *Sentinel) giveUp(why error) {
	if s.socket < 0 {
		return
	}
	if why != nil {
		s.log.Warn("watchdog process failed; restarting it", "err", why)
	}
	s.socket = -1
	_ = s.process.Kill()
}

// Close stops the watchdog process without triggering its duties, for a graceful shutdown.
func (s *Sentinel) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	s.closed = true
	s.giveUp(nil)
	s.mu.Unlock()
	s.wg.Wait()
}

// Hold makes the watchdog keep a connection open even if this process exits. The caller must
// call release after closing the connection. release is nil if the connection is not held.
func (s *Sentinel) Hold(c net.Conn) (release func()) {
	if s == nil {
		return nil
	}
	t, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	id, held, by := s.last, false, s.process
	_ = raw.Control(func(fd uintptr) { held = s.send(message{Hold: id}, int(fd)) })
	if !held {
		return nil
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.process == by {
			s.send(message{Drop: id})
		}
	}
}

// Instruct replaces the watchdog's configuration, and starts the process if it is needed.
func (s *Sentinel) Instruct(o Orders) {
	if s == nil {
		return
	}
	b, err := json.Marshal(o)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.socket < 0 && len(o.Addresses) > 0 && !s.closed {
		if err := s.start(); err != nil {
			s.log.Warn("failed to start the watchdog process; failover after a crash will take several seconds longer", "err", err)
		}
	}
	if !bytes.Equal(b, s.orders) && s.send(message{Orders: &o}) {
		s.orders = b
	}
}

// send sends a message to the watchdog and reports whether that succeeded. The caller holds mu.
func (s *Sentinel) send(m message, files ...int) bool {
	if s.socket < 0 {
		return false
	}
	b, err := json.Marshal(m)
	if err != nil || len(b) > maxMessage {
		return false
	}
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	for {
		err := unix.Sendmsg(s.socket, b, rights, nil, unix.MSG_NOSIGNAL)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			s.giveUp(fmt.Errorf("failed to write to the watchdog process: %w", err))
		}
		return err == nil
	}
}
