package state

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/vfs"
)

// DropVolume drops all opens and locks in a deleted volume, and revokes its delegations.
// Sessions and other volumes are unaffected. The file system has already dropped its own part
// and returns ESTALE for the files, but a client that holds a delegation would not ask, so it
// must be notified.
func (m *Manager) DropVolume(id vfs.VolumeID) {
	m.mu.Lock()
	clients := slices.Collect(maps.Values(m.clients))
	m.mu.Unlock()
	for _, c := range clients {
		for _, d := range m.dropFiles(c, id) {
			m.revoke(d)
		}
	}
}

// dropFiles drops a client's opens and locks of a volume, and returns its delegations there.
func (m *Manager) dropFiles(c *Client, id vfs.VolumeID) (delegations []*Delegation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return nil
	}
	for k, l := range c.locks {
		if l.file.Volume == id {
			m.forgetLock(l)
			delete(c.locks, k)
			c.dropped = true
		}
	}
	for k, o := range c.opens {
		if o.file.Volume == id {
			m.forget(o)
			delete(c.opens, k)
			c.dropped = true
		}
	}
	if x := c.v40(); x != nil {
		for _, o := range x.opens {
			if o.pending != nil && o.pending.file.Volume == id {
				o.pending = nil
			}
		}
	}
	for _, d := range c.delegations {
		if d.file.Volume == id {
			delegations = append(delegations, d)
		}
	}
	return delegations
}
