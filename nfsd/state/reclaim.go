package state

import "github.com/hawserfs/hawser/cluster"

// MayReclaim reports whether a client may reclaim state, as after a server restart. If not, it
// gets NO_GRACE.
//
// A failover loses no state and asks for no reclaim, but a client that lost its connection at
// the wrong moment may reclaim anyway, and is granted what it already has. It must predate the
// failover and must not have finished reclaiming. It finishes with RECLAIM_COMPLETE (RFC 8881
// §18.51.3) or, in NFSv4.0, after one lease time (RFC 7530 §9.6.2).
func (m *Manager) MayReclaim(c *Client, now cluster.Time) bool {
	switch {
	case !c.loaded:
		return false
	case c.v40() != nil:
		return now-c.loadedAt <= m.cfg.Lease
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return !c.complete
}
