package state

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// SEQ4_STATUS_LEASE_MOVED makes an idle client follow a volume (RFC 8881 §11.13.2), so that it no
// longer depends on the old pool. No state is lost without it: a lease in either pool keeps the state.
const (
	// noticePause, in nanoseconds, precedes each notice. A busy client follows NFS4ERR_MOVED
	// meanwhile, and Linux should not be told in both ways at once.
	noticePause = cluster.Time(2e9)
	// maxNotices bounds the notices of one volume. A client that has not mounted it never responds.
	maxNotices = 4
)

// NoteDeparture prepares the notices for the clients that may have state in a volume which is being
// unmounted. It must precede DropVolume.
func (m *Manager) NoteDeparture(id vfs.VolumeID, now cluster.Time) {
	m.mu.Lock()
	clients := slices.DeleteFunc(slices.Collect(maps.Values(m.clients)), func(c *Client) bool { return !c.mayFollow() })
	m.mu.Unlock()
	for _, c := range clients {
		c.mu.Lock()
		if c.Restores() || c.hasOpenIn(id) {
			if c.notices == nil {
				c.notices = map[vfs.VolumeID]int{}
			}
			c.notices[id] = maxNotices
			c.noticeDue.Store(int64(now + noticePause))
		}
		c.mu.Unlock()
	}
}

// hasOpenIn reports whether c has a file of a volume open. c.mu is held.
func (c *Client) hasOpenIn(id vfs.VolumeID) bool {
	for k := range c.opens {
		if k.file.Volume == id {
			return true
		}
	}
	return false
}

// HasDepartures is a cheap check of whether LeaseMoved may return true.
func (c *Client) HasDepartures() bool { return c.noticeDue.Load() != 0 }

// NoteReferred ends the notices of a volume, because c has found it absent.
func (c *Client) NoteReferred(id vfs.VolumeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.notices, id)
}

// LeaseMoved reports whether the next reply to c must carry SEQ4_STATUS_LEASE_MOVED. absent reports
// whether another pool serves a volume.
func (c *Client) LeaseMoved(now cluster.Time, absent func(vfs.VolumeID) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.notices) == 0 {
		c.noticeDue.Store(0)
		return false
	}
	if now < cluster.Time(c.noticeDue.Load()) {
		return false
	}
	c.noticeDue.Store(int64(now + noticePause))
	for id := range c.notices {
		if !absent(id) {
			continue
		}
		c.notices[id]--
		if c.notices[id] == 0 {
			delete(c.notices, id)
		}
		return true // Linux follows one volume for each notice
	}
	return false
}
