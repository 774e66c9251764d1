package state

import (
	"strings"

	"github.com/hawserfs/hawser/vfs"
)

// isLinux reports whether c has a name of the form that Linux uses, whatever its nfs4_unique_id.
func (c *Client) isLinux() bool { return strings.HasPrefix(c.Owner, "Linux NFSv4") }

// Follows reports whether c may be sent after a volume that has moved. Linux could crash, whatever it announces.
func (c *Client) Follows() bool { return !c.isLinux() && !c.stays }

// PeerAtRisk returns the address in a client's record if the move of a volume out of its pool could make that client's
// file handles stale, and otherwise "". The client counts for all volumes, because no request says which of them it has mounted.
func PeerAtRisk(r vfs.ClientRecord) string {
	c, _, _, err := decode(r.ID, r.Record)
	if err == nil && !c.Follows() {
		return c.Peer
	}
	return ""
}
