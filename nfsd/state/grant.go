package state

import "github.com/hawserfs/hawser/vfs"

// maxGrants bounds the users remembered for one open. The permissions of further
// users are checked on each operation.
const maxGrants = 16

// A grant is the share access for which a user has passed a permission check.
type grant struct{ uid, access uint32 }

// grants lists the users of an open. An open-owner may act for several users, who
// then share one stateid but not each other's access. Grants are not replicated:
// after a takeover an open has none.
type grants []grant

func (g *grants) add(uid, access uint32) {
	for i := range *g {
		if (*g)[i].uid == uid {
			(*g)[i].access |= access
			return
		}
	}
	if len(*g) < maxGrants {
		*g = append(*g, grant{uid, access})
	}
}

func (g grants) allow(uid, access uint32) bool {
	for _, x := range g {
		if x.uid == uid {
			return access&^x.access == 0
		}
	}
	return false
}

// restrict revokes everything but access from all users.
func (g grants) restrict(access uint32) {
	for i := range g {
		g[i].access &= access
	}
}

// Authorize records that uid has passed a permission check for access to f, so that
// CheckIO requires no further one under the open that sid belongs to. It does nothing
// if sid belongs to no open.
func (m *Manager) Authorize(c *Client, sid Stateid, f vfs.File, access, uid uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := m.table.get(sid.Other); h != nil && h.client == c && h.file == f {
		h.open.users.add(uid, access&h.open.access)
	}
}
