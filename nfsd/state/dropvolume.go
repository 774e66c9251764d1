package state

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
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

// RecallVolume starts to recall all delegations in a volume, and returns how many are in force. The
// caller must have stopped granting them, and must process Recalls. A client that has yet to test its
// delegations after a failover counts as one, because it could rely on them after the volume has left.
func (m *Manager) RecallVolume(id vfs.VolumeID, now cluster.Time) (outstanding int) {
	m.mu.Lock()
	clients := slices.Collect(maps.Values(m.clients))
	m.mu.Unlock()
	files, seals := map[vfs.File]bool{}, map[vfs.SealID]bool{}
	for _, c := range clients {
		if c.Hides(func() cluster.Time { return now }) && !m.lapsed(c, now) {
			outstanding++
		}
		c.mu.Lock()
		for _, d := range c.delegations {
			if d.file.Volume != id || d.phase == revoked {
				continue
			}
			if outstanding++; d.Sealed() {
				seals[d.seal] = true
			} else {
				files[d.file] = true
			}
		}
		c.mu.Unlock()
	}
	for f := range files {
		m.Recall(f, nil, All, now)
	}
	for seal := range seals {
		m.Unseal(seal, now) // these can be many, so they are recalled in batches
	}
	return outstanding
}

// SnapshotLocks returns the number of lock states that hold a range of a file in a volume's snapshots.
// The file system does not record those locks, so any from before a failover are missing.
func (m *Manager) SnapshotLocks(id vfs.VolumeID) (n int) {
	m.mu.Lock()
	clients := slices.Collect(maps.Values(m.clients))
	m.mu.Unlock()
	for _, c := range clients {
		c.mu.Lock()
		for _, l := range c.locks {
			if l.file.Volume == id && !l.file.Live() && len(l.held) > 0 {
				n++
			}
		}
		c.mu.Unlock()
	}
	return n
}

// dropFiles drops a client's opens and locks of a volume, and returns its delegations there.
func (m *Manager) dropFiles(c *Client, id vfs.VolumeID) (delegations []*Delegation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return nil
	}
	for _, l := range c.locks {
		if l.file.Volume == id {
			m.forgetLock(l)
			c.removeLock(l)
		}
	}
	for k, o := range c.opens {
		if o.file.Volume == id {
			m.forget(o)
			delete(c.opens, k)
		}
	}
	if x := c.v40(); x != nil {
		for _, o := range x.opens {
			if o.pending != nil && o.pending.file.Volume == id {
				o.pending = nil
			}
		}
		x.dropOwners(c, id)
	}
	for _, d := range c.delegations {
		if d.file.Volume == id {
			delegations = append(delegations, d)
		}
	}
	return delegations
}

// dropOwners forgets the NFSv4.0 open-owners that have used a volume, and have no opens and no
// request in flight. If the volume has moved, their sequence ids advance in the other pool, and would
// be refused if it came back. c.mu is held.
func (x *V40) dropOwners(c *Client, id vfs.VolumeID) {
	opening := map[string]bool{}
	for _, o := range c.opens {
		opening[o.owner] = true
	}
	obsolete := func(o *Owner) bool { return o.volume == id && o.users == 0 && !opening[o.Name] }
	for name, o := range x.opens {
		if obsolete(o) {
			delete(x.closed, o.closed)
			delete(x.opens, name)
		}
	}
	maps.DeleteFunc(x.orphans, func(_ [3]byte, o *Owner) bool { return obsolete(o) })
}
