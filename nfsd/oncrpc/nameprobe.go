package oncrpc

import (
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/nfsprobe"
)

// With Config.Name, the server answers the call of package nfsprobe if that is a connection's first.
// The call takes no worker and no request memory, so clients cannot delay it. It reaches no program,
// and no counter or trace.

const (
	// maxSurplus bounds the connections beyond the server's limits that may yet send a probe.
	maxSurplus = 8
	// surplusWait is how long they have for that.
	surplusWait = 2 * time.Second
)

var (
	errTooMany = errors.New("oncrpc: too many connections")
	errNoName  = errors.New("oncrpc: the address is not served")
)

// answerProbe reads and answers the connection's first record, of n bytes, if that is a probe.
func (c *Conn) answerProbe(n int) (answered bool, err error) {
	if c.s.cfg.Name == nil || markSize+n != nfsprobe.CallSize {
		return false, nil
	}
	c.readSince.Store(c.s.tick.Load())
	if err := c.src.fill(nfsprobe.CallSize); err != nil {
		return false, err
	}
	c.readSince.Store(0)
	call := c.src.peek(nfsprobe.CallSize)
	if !nfsprobe.IsCall(call) {
		return false, nil
	}
	c.src.r += nfsprobe.CallSize
	return true, c.s.sendName(c.nc, call)
}

// sendName replies to a probe. Nothing else has been written, so the reply fits the socket's buffer.
func (s *Server) sendName(nc net.Conn, call []byte) error {
	name := s.cfg.Name(nc.LocalAddr())
	if name == "" {
		return errNoName
	}
	_, err := nc.Write(nfsprobe.Reply(call, name))
	return err
}

// refuse closes a connection that the server has no room for, but first answers it if it sends a probe.
// The caller must be counted in s.wg.
func (s *Server) refuse(nc net.Conn, cause error) {
	if s.cfg.Name == nil || !s.addSurplus(nc) {
		s.countRefusal(nc, cause)
		_ = nc.Close()
		return
	}
	s.wg.Go(func() {
		defer s.closeSurplus(nc)
		call := make([]byte, nfsprobe.CallSize)
		_ = nc.SetDeadline(time.Now().Add(surplusWait)) // it fails only if the read does
		n, _ := io.ReadAtLeast(nc, call, markSize)      // a probe is one segment
		if !nfsprobe.IsCall(call[:n]) {
			s.countRefusal(nc, cause)
			return
		}
		if s.sendName(nc, call) == nil {
			_, _ = nc.Read(call) // the caller closes first, so that no reset overtakes the reply
		}
	})
}

func (s *Server) countRefusal(nc net.Conn, cause error) {
	s.stats.refused.Add(1)
	if cause == errTooMany {
		s.stats.lastOverLimit.Store(new(time.Now()))
		s.cfg.Logger.Warn("too many connections; closing the new one", "peer", nc.RemoteAddr(), "max", s.cfg.MaxConns)
	}
}

// addSurplus records a refused connection, unless the server has stopped. It closes the oldest one if
// necessary, so that silent clients cannot keep a probe out.
func (s *Server) addSurplus(nc net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if len(s.surplus) == maxSurplus {
		_ = s.surplus[0].Close()
		s.surplus = slices.Delete(s.surplus, 0, 1)
	}
	s.surplus = append(s.surplus, nc)
	return true
}

func (s *Server) closeSurplus(nc net.Conn) {
	_ = nc.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surplus = slices.DeleteFunc(s.surplus, func(x net.Conn) bool { return x == nc })
}
