package billyfs

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
)

const (
	// dialTimeout limits the wait for one address of a pool, before the next is tried.
	dialTimeout = 10 * time.Second
	// leaveTimeout limits how long Close waits for a server that may have left the cluster.
	leaveTimeout = 3 * time.Second
)

// A serverSet holds one client for each server that a session has used. All have the same name
// and verifier, by which dial recognizes two addresses of one server.
type serverSet struct {
	options   client.Options
	connected func(*client.Client) // is called for each new client but the first
	dialing   chan struct{}        // holds a token during a dial

	mu     sync.Mutex
	byAddr map[string]*client.Client // nil after close
}

// connect returns a client of the first of addrs that answers. It returns nil if all attempts
// have timed out, and an error if a server has refused and none has accepted.
func (s *serverSet) connect(ctx context.Context, addrs []string) (*client.Client, error) {
	var refusal error
	for _, addr := range addrs {
		if c := s.lookup(addr); c != nil {
			return c, nil
		}
	}
	for _, addr := range addrs {
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		c, err := s.dial(attempt, addr)
		timedOut := attempt.Err() != nil
		cancel()
		if err == nil {
			return c, nil
		}
		if !timedOut && refusal == nil {
			refusal = fmt.Errorf("connect to %s: %w", addr, err)
		}
	}
	return nil, refusal
}

func (s *serverSet) lookup(addr string) *client.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byAddr[addr]
}

func (s *serverSet) all() []*client.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byAddr))
}

// dial returns the client of addr. Two clients must not share a server, because they would have one
// client id, and the first to complete its reclaim after a recovery would end that of the other.
func (s *serverSet) dial(ctx context.Context, addr string) (*client.Client, error) {
	select {
	case s.dialing <- struct{}{}:
		defer func() { <-s.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	probe := client.DialRaw(addr, s.options)
	id, _, _, err := probe.ExchangeID(ctx)
	_ = probe.Abort()
	if err != nil {
		return nil, err
	}
	for _, c := range s.all() {
		if c.ID() == id {
			return c, s.add(addr, c)
		}
	}
	c, err := client.Dial(ctx, addr, s.options)
	if err != nil {
		return nil, err
	}
	if err := s.add(addr, c); err != nil {
		_ = c.Abort()
		return nil, err
	}
	s.connected(c)
	return c, nil
}

func (s *serverSet) add(addr string, c *client.Client) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byAddr == nil {
		return os.ErrClosed
	}
	s.byAddr[addr] = c
	return nil
}

// close disconnects from all servers. It reports only the failure of main, because the others
// have nothing left to release but a lease.
func (s *serverSet) close(ctx context.Context, main *client.Client) error {
	s.mu.Lock()
	others := map[*client.Client]struct{}{}
	for _, c := range s.byAddr {
		others[c] = struct{}{}
	}
	delete(others, main)
	s.byAddr = nil
	s.mu.Unlock()

	brief, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for c := range others {
		wg.Go(func() { _ = c.Close(brief) })
	}
	return main.Close(ctx)
}
