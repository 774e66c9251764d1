package state

import (
	"slices"

	"github.com/hawserfs/hawser/vfs"
)

// MarkUnlinkedBy notes on c's opens of f that c itself removed the last name of f.
// The mark does not survive a failover or a handoff. An open that c may have closed before
// either of them gets no mark until c has used it again; see MayBeClosed.
func (m *Manager) MarkUnlinkedBy(c *Client, f vfs.File) {
	opens := m.clientOpens(c, f)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range opens {
		record := o.record()
		mayBeClosed := o.idle && !o.locked && MayBeClosed(&record)
		if !mayBeClosed {
			o.unlinkedByClient = true
		}
	}
}

// UnlinkedBy reports whether c has an open of f that MarkUnlinkedBy has marked.
func (m *Manager) UnlinkedBy(c *Client, f vfs.File) bool {
	opens := m.clientOpens(c, f)
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(opens, func(o *Open) bool { return o.unlinkedByClient })
}

// NoteDeniedLock notes on c's opens of f that another owner holds a lock that c wants; see MarkLateLock.
func (m *Manager) NoteDeniedLock(c *Client, f vfs.File) {
	opens := m.clientOpens(c, f)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range opens {
		o.denied = true
	}
}

// MarkLateLock notes on c's opens of f that c has just locked f, which had no name any more.
//
// An open gets the mark if c has had to wait for a lock of f. Otherwise the lock must look like that of a lock
// file, and the open must be from this front-end. After a failover or a move, it is unknown whether c has removed
// f itself, as it does with a temporary file.
func (m *Manager) MarkLateLock(c *Client, f vfs.File, likeLockFile bool) {
	opens := m.clientOpens(c, f)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range opens {
		o.lateLock, o.lateStats = o.denied || o.given && likeLockFile, 0
	}
}

// LateLock reports whether c still holds a lock of f after MarkLateLock. It adds more to a
// counter that the mark has reset, and returns the sum.
func (m *Manager) LateLock(c *Client, f vfs.File, more int) (stats int, held bool) {
	opens := m.clientOpens(c, f)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range opens {
		if o.lateLock && o.holdsLocks() {
			o.lateStats += more
			stats, held = max(stats, o.lateStats), true
		}
	}
	return stats, held
}

// Holds reports whether this front-end knows of an open or a delegation of f that c has.
func (m *Manager) Holds(c *Client, f vfs.File) bool {
	delegated := slices.ContainsFunc(m.delegations.of(f), func(d *Delegation) bool { return d.client == c })
	return delegated || len(m.clientOpens(c, f)) > 0
}

func (m *Manager) clientOpens(c *Client, f vfs.File) (opens []*Open) {
	m.shares.each(f, func(o *Open) {
		if o.client == c {
			opens = append(opens, o)
		}
	})
	return opens
}
