package faulttest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// A client whose request has arrived sends nothing more, so it notices a failover only when
// the next node resets its connection. Nodes share the lists of connections in memory and
// with a delay. A connection that the next node cannot know ends by the client's own timeout.
// The clients without a role have such a timeout only for those connections: all others must be reset.
const (
	// clientTimeout stands for the minute that Linux waits. It leaves time for the checks.
	clientTimeout = 4 * time.Second
	// sharedWithin is how long it may take until all nodes know of a new connection.
	sharedWithin = time.Second
	// relearnedWithin is how long it may take until a node that has started knows all connections.
	relearnedWithin = 3 * time.Second
)

// firstFixedPort begins the source ports of the clients without a session. They always connect from
// the same one, as Linux does, because the server recognizes their retransmissions by it.
const firstFixedPort = 2000

// dial connects the mount, and remembers the connection.
func (m *mount) dial(ctx context.Context, addr string) (net.Conn, error) {
	var port uint16 // any
	if m.version != v42 {
		port = firstFixedPort + uint16(m.id)
	}
	conn, err := m.w.c.clients.DialFrom(ctx, port, addr)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.connected, m.unsharedBy = conn, time.Now(), netip.Addr{}
	if holder, ok := m.w.c.lan.Owner(m.addr); ok && m.node == nil {
		if unaware := m.w.c.lan.CutOffFrom(holder); len(unaware) > 0 {
			m.unsharedBy = holder
			m.timeOutAfterMove(conn, unaware)
		}
	}
	return conn, nil
}

// timeOutAfterMove closes a connection if its address moves to one of the hosts that could
// not learn of it, because their link to its node was already broken when it was made.
func (m *mount) timeOutAfterMove(conn net.Conn, unaware []netip.Addr) {
	time.AfterFunc(sharedWithin/2, func() {
		m.mu.Lock()
		current := m.conn == conn
		m.mu.Unlock()
		if holder, ok := m.w.c.lan.Owner(m.addr); ok && slices.Contains(unaware, holder) {
			_ = conn.Close()
		} else if current {
			m.timeOutAfterMove(conn, unaware)
		}
	})
}

// timeOut closes the mount's current connection after clientTimeout, if it is younger than age.
func (m *mount) timeOut(age time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if conn := m.conn; conn != nil && time.Since(m.connected) < age {
		time.AfterFunc(clientTimeout, func() { _ = conn.Close() })
	}
}

// timeOutRepeatedly makes the mount reconnect after each clientTimeout, until stop is called. It is
// for the mounts with a role, which need not be reset after a failover.
func (m *mount) timeOutRepeatedly() (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(clientTimeout, func() {
		for {
			m.reconnect()
			select {
			case <-done:
				return
			case <-time.After(clientTimeout):
			}
		}
	})
	return func() {
		timer.Stop()
		close(done)
	}
}

// timeOutNewConnections is called when a link breaks.
func (w *workload) timeOutNewConnections() {
	for _, m := range w.clients {
		m.timeOut(sharedWithin)
	}
}

// timeOutUnshared is called when a node ends. It may be the only one that knows the connections
// which it accepted while it had a broken link.
func (w *workload) timeOutUnshared(ended *machine) {
	for _, m := range w.clients {
		m.mu.Lock()
		unshared := m.unsharedBy == ended.addr
		m.mu.Unlock()
		if unshared {
			m.timeOut(time.Since(w.c.began))
		}
	}
}

// timeOutAfterCrash is called when a node crashes or freezes. Nobody tracks the connections to the own
// address of one that crashes. If another node has lost its memory too, those of any address may be forgotten.
func (w *workload) timeOutAfterCrash(crashed *machine) {
	forgotten := slices.ContainsFunc(w.c.except(crashed), func(m *machine) bool {
		return m.node == nil || m.frozen() || time.Since(m.started) < relearnedWithin
	})
	for _, m := range w.clients {
		if m.node == crashed && !crashed.frozen() || forgotten {
			m.timeOut(time.Since(w.c.began))
		}
	}
	w.timeOutNewConnections()
	w.timeOutUnshared(crashed)
}
