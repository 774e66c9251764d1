package state

import (
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A lock call of Linux with NFSv4.1 or 4.2 stays in a queue of the kernel's record of the server until it returns
// (nfs4_retry_setlk). Following a volume can free that record, and the call then writes to freed memory.
// A move therefore waits for the clients that are likely to be in such a call when they follow. A client follows
// within a lease, so those are the clients that have asked for a lock within the last lease, or that may still wait.

// lockRetryTime is longer than the 30 s after which Linux repeats a blocking request.
const lockRetryTime = 45 * time.Second

func (c *Client) queuesLockCalls() bool { return c.Minor > 0 && c.IsLinux() }

// NoteLockCall records that c has asked for a lock in a volume, and whether the program goes on waiting for it.
func (m *Manager) NoteLockCall(c *Client, id vfs.VolumeID, waits bool, now cluster.Time) {
	if !c.queuesLockCalls() {
		return
	}
	until := now + m.cfg.Lease
	if waits {
		until = max(until, now+cluster.Time(lockRetryTime))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lockingUntil == nil {
		c.lockingUntil = map[vfs.VolumeID]cluster.Time{}
	}
	c.lockingUntil[id] = max(c.lockingUntil[id], until)
}

// LockingHosts returns the addresses of the clients whose lock calls delay the move of a volume, and how long that delay
// lasts without further calls. The calls at an earlier front-end are unknown, so a takeover counts as a call.
func (m *Manager) LockingHosts(id vfs.VolumeID, now cluster.Time) (hosts []string, delay time.Duration) {
	m.mu.Lock()
	clients := slices.Collect(maps.Values(m.clients))
	m.mu.Unlock()
	for _, c := range clients {
		c.mu.Lock()
		until := c.lockingUntil[id]
		c.mu.Unlock()
		if c.loaded && c.queuesLockCalls() {
			until = max(until, c.loadedAt+m.cfg.Lease)
		}
		if until > now {
			hosts = append(hosts, c.Peer)
			delay = max(delay, time.Duration(until-now))
		}
	}
	return hosts, delay
}
