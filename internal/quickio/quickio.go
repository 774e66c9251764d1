// Package quickio reads and writes small messages on TCP sockets without notifying Go's scheduler.
//
// In an otherwise idle process, an ordinary system call wakes the runtime's monitor thread, which
// costs more than handling a small message. The calls here never block in the kernel: waiting is
// left to the network poller, so deadlines and Close work as usual.
package quickio

import (
	"io"
	"net"
	"os"
	"syscall"
)

// MaxSize is the most bytes for one call. A longer one would delay the garbage collector.
const MaxSize = 128 << 10

// New returns a reader and writer for conn. It returns conn itself unless that is a TCP connection.
// Concurrent writes may be interleaved.
func New(conn net.Conn) io.ReadWriter {
	if tcp, ok := conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return &socket{tcp, raw}
		}
	}
	return conn
}

// Read reads from a non-blocking socket into p, which must not be empty. It returns
// syscall.EAGAIN if there is nothing to read yet, and io.EOF at the end.
func Read(fd uintptr, p []byte) (int, error) {
	n, err := read(fd, p)
	for err == syscall.EINTR {
		n, err = read(fd, p)
	}
	if err == nil && n == 0 {
		err = io.EOF
	}
	return max(n, 0), err
}

type socket struct {
	conn *net.TCPConn
	raw  syscall.RawConn
}

func (s *socket) Read(p []byte) (n int, err error) {
	if len(p) == 0 || len(p) > MaxSize {
		return s.conn.Read(p)
	}
	waitErr := s.raw.Read(func(fd uintptr) bool {
		n, err = Read(fd, p)
		return err != syscall.EAGAIN
	})
	switch {
	case waitErr != nil:
		return 0, waitErr
	case err != nil && err != io.EOF:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: s.conn.LocalAddr(), Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError("read", err)}
	}
	return n, err
}

// Write writes what the socket accepts at once. Waiting, and reporting a broken connection, are
// left to an ordinary write of the rest.
func (s *socket) Write(p []byte) (n int, err error) {
	if len(p) <= MaxSize {
		err = s.raw.Write(func(fd uintptr) bool {
			n = Writev(fd, [][]byte{p})
			return true
		})
	}
	if err != nil || n == len(p) {
		return n, err
	}
	rest, err := s.conn.Write(p[n:])
	return n + rest, err
}
