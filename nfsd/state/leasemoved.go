package state

import (
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// SEQ4_STATUS_LEASE_MOVED makes a client follow a volume that it is not using (RFC 8881 §11.13.2). Until it has
// followed, a recovery of the old pool makes it reclaim its state in that volume at the wrong pool, and Linux then
// gives up those locks. So a client with state in the volume is told even while it is busy elsewhere.
//
// The notices here only pace and bound that. Who must be told follows from the moved volume's migrants: its
// leader keeps reminding the front-ends of their former ids, so that a failover loses nothing.
const (
	// noticePause, in nanoseconds, precedes each notice. A client that uses the volume is told by the
	// replies to those requests meanwhile.
	noticePause = cluster.Time(2e9)
	// maxNotices bounds the notices of one volume. A client that has not mounted it never responds. Linux
	// follows one mount for each notice, and ignores some of them.
	maxNotices = 4
)

// A notice is what a client has yet to be told of one volume.
type notice struct {
	left     int
	urgent   bool // the client is known to have state in the volume
	reminded bool // see Remind
}

// NoteDeparture prepares the notices for the clients that may have state in a volume which is being
// unmounted. It must precede DropVolume.
func (m *Manager) NoteDeparture(id vfs.VolumeID, now cluster.Time) {
	m.mu.Lock()
	clients := slices.DeleteFunc(slices.Collect(maps.Values(m.clients)), func(c *Client) bool { return !c.mayFollow() })
	m.mu.Unlock()
	for _, c := range clients {
		c.mu.Lock()
		delete(c.notices, id)
		if open := c.hasOpenIn(id); open || c.Restores() {
			c.addNotice(id, notice{left: maxNotices, urgent: open}, now)
		}
		c.mu.Unlock()
	}
}

// Remind prepares the notices for a client whose migrant has state in an absent volume. That can be the state
// of a second mount, so a referral does not end these notices. Only the first reminder of a move has an effect.
func (c *Client) Remind(id vfs.VolumeID, now cluster.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mayFollow() && !c.notices[id].reminded {
		c.addNotice(id, notice{left: maxNotices, urgent: true, reminded: true}, now)
	}
}

// addNotice needs c.mu.
func (c *Client) addNotice(id vfs.VolumeID, n notice, now cluster.Time) {
	if c.notices == nil {
		c.notices = map[vfs.VolumeID]notice{}
	}
	c.notices[id] = n
	c.noticeDue.Store(int64(now + noticePause))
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

// NoteReferred ends the notices of a volume, except those of a reminder, because c has found it absent.
func (c *Client) NoteReferred(id vfs.VolumeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.notices[id].reminded {
		delete(c.notices, id)
	}
}

// PostponeNotices keeps the next notice away from a client that is following a volume right now.
func (c *Client) PostponeNotices(now cluster.Time) { c.noticeDue.Store(int64(now + noticePause)) }

// LeaseMoved reports whether the reply to c's renewal of its lease must carry SEQ4_STATUS_LEASE_MOVED. absent
// reports whether another pool serves a volume.
func (c *Client) LeaseMoved(now cluster.Time, absent func(vfs.VolumeID) bool) bool {
	return c.takeNotice(now, 0, func(id vfs.VolumeID, _ notice) bool { return absent(id) })
}

// LeaseMovedWhileBusy is LeaseMoved for another request. It takes only the notices of volumes in which c has
// state, and only if one has been due for overdue nanoseconds.
func (c *Client) LeaseMovedWhileBusy(now, overdue cluster.Time, absent func(vfs.VolumeID) bool) bool {
	return c.takeNotice(now, overdue, func(id vfs.VolumeID, n notice) bool { return n.urgent && absent(id) })
}

func (c *Client) takeNotice(now, overdue cluster.Time, wanted func(vfs.VolumeID, notice) bool) bool {
	if now < cluster.Time(c.noticeDue.Load())+overdue {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now < cluster.Time(c.noticeDue.Load()) {
		return false // a concurrent request has taken it
	}
	next := cluster.Time(0)
	defer func() { c.noticeDue.Store(int64(next)) }()
	for id, n := range c.notices {
		if n.left == 0 {
			continue
		}
		next = now + noticePause
		if wanted(id, n) {
			n.left--
			c.notices[id] = n
			return true // Linux follows one volume for each notice
		}
	}
	return false
}
