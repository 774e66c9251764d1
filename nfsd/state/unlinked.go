package state

import (
	"slices"

	"github.com/hawserfs/hawser/vfs"
)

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
