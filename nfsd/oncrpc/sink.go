package oncrpc

import (
	"crypto/tls"
	"net"
	"syscall"

	"github.com/hawserfs/hawser/internal/quickio"
)

// A sink writes to a connection. One goroutine uses it at a time.
type sink struct {
	nc      net.Conn
	raw     syscall.RawConn // nil unless nc is a plain TCP connection
	attempt func(fd uintptr) bool
	rest    net.Buffers // not written yet
}

func (s *sink) init(nc net.Conn) {
	s.nc, s.attempt = nc, s.tryWrite
	if tc, ok := nc.(*net.TCPConn); ok {
		s.raw, _ = tc.SyscallConn()
	}
}

// write writes segs, which have size bytes. It modifies the elements of segs.
func (s *sink) write(segs net.Buffers, size int) (err error) {
	if tc, ok := s.nc.(*tls.Conn); ok {
		return writeTLS(tc, segs)
	}
	s.rest = segs
	if s.raw != nil && size <= quickio.MaxSize {
		err = s.raw.Write(s.attempt)
	}
	if err == nil && len(s.rest) > 0 {
		_, err = s.rest.WriteTo(s.nc)
	}
	s.rest = nil
	return err
}

// tryWrite writes as much as the socket accepts at once. Waiting, and reporting a broken
// connection, are left to the write of the rest.
func (s *sink) tryWrite(fd uintptr) bool {
	for n := quickio.Writev(fd, s.rest); n > 0; s.rest = s.rest[1:] {
		if n < len(s.rest[0]) {
			s.rest[0] = s.rest[0][n:]
			break
		}
		n -= len(s.rest[0])
	}
	return true
}
