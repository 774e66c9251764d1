package state

import "github.com/hawserfs/hawser/vfs"

// Evict is ExpireClient regardless of the lease.
func (m *Manager) Evict(id uint64) []Gone {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.clients[id]; c != nil {
		return []Gone{m.remove(c)}
	}
	return nil
}

// Describe returns the owner string and address in a client record, or empty strings if
// the record is unreadable.
func Describe(r vfs.ClientRecord) (owner, peer string) {
	c, _, _, err := decode(r.ID, r.Record)
	if err != nil {
		return "", ""
	}
	return c.Owner, c.Peer
}
