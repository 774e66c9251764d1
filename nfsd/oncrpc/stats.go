package oncrpc

import (
	"net/netip"
	"sync/atomic"
	"time"
)

// counters holds the totals since a Server started.
type counters struct {
	calls, replies, rejected, refused, closed, panics atomic.Uint64

	stuck         atomic.Int64 // at the last check
	lastPanic     atomic.Pointer[time.Time]
	lastOverLimit atomic.Pointer[time.Time] // when MaxConns last refused a connection
}

// Stats holds a Server's counters and gauges.
type Stats struct {
	Conns         int    // connections open
	Calls         uint64 // calls received
	Rejected      uint64 // calls refused for their RPC version, credential, program or version
	Refused       uint64 // connections refused because there were too many
	Closed        uint64 // connections closed because the peer misbehaved or stalled
	Panics        uint64 // handlers that panicked
	IdleWorkers   int    // goroutines kept for the next call
	RequestMemory int64  // bytes of requests being served
	ReplyMemory   int64  // bytes of replies not yet written
	Stuck         int    // calls whose handlers have run for over a minute

	LastPanic time.Time // zero if no handler has panicked

	Crowding Crowding // zero unless Config.MaxConns has refused a connection within the last minute

	RDMA RDMAStats
}

// Crowding describes a server that refuses connections because it has too many.
type Crowding struct {
	Limit        int        // Config.MaxConns
	Busiest      netip.Addr // the client with the most connections
	BusiestConns int        // 0 if all connections have closed since
}

const crowdingShownFor = time.Minute

func (s *Server) crowding() Crowding {
	if at := s.stats.lastOverLimit.Load(); at == nil || time.Since(*at) >= crowdingShownFor {
		return Crowding{}
	}
	c := Crowding{Limit: s.cfg.MaxConns}
	s.mu.Lock()
	defer s.mu.Unlock()
	for client, sh := range s.shares {
		winsTie := sh.conns == c.BusiestConns && client.Less(c.Busiest)
		if sh.conns > c.BusiestConns || winsTie {
			c.Busiest, c.BusiestConns = client, sh.conns
		}
	}
	return c
}

// RDMAStats holds the counters and gauges of RPC-over-RDMA. Its connections and calls are
// included in Stats too.
type RDMAStats struct {
	Conns      int    // connections open
	Registered int64  // bytes of memory registered with devices
	Calls      uint64 // calls received
	Errors     uint64 // calls answered with RDMA_ERROR
	Pulled     uint64 // bytes fetched from Read chunks
	Pushed     uint64 // bytes placed in Write chunks and Reply chunks
	Copied     uint64 // bytes of calls and replies that were copied to or from registered memory
}

// Stats returns the current statistics.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	n := len(s.conns)
	s.mu.Unlock()
	var lastPanic time.Time
	if at := s.stats.lastPanic.Load(); at != nil {
		lastPanic = *at
	}
	return Stats{
		Conns:         n,
		Calls:         s.stats.calls.Load(),
		Rejected:      s.stats.rejected.Load(),
		Refused:       s.stats.refused.Load(),
		Closed:        s.stats.closed.Load(),
		Panics:        s.stats.panics.Load(),
		LastPanic:     lastPanic,
		Crowding:      s.crowding(),
		IdleWorkers:   s.workers.count(),
		RequestMemory: s.requests.used.Load(),
		ReplyMemory:   s.unsent.Load(),
		Stuck:         int(s.stats.stuck.Load()),
		RDMA: RDMAStats{
			Conns: int(s.rdma.conns.Load()), Registered: s.rdma.registered.Load(), Calls: s.rdma.calls.Load(),
			Errors: s.rdma.errors.Load(), Pulled: s.rdma.pulled.Load(), Pushed: s.rdma.pushed.Load(), Copied: s.rdma.copied.Load(),
		},
	}
}
