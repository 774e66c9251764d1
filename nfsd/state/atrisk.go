package state

import (
	"strings"

	"github.com/hawserfs/hawser/vfs"
)

// IsLinux reports whether c has a name of the form that Linux uses, whatever its nfs4_unique_id.
func (c *Client) IsLinux() bool { return strings.HasPrefix(c.Owner, "Linux NFSv4") }

// PeerAtRisk returns the address in a client's record if the move of a volume out of its pool could harm that client,
// and otherwise "". Linux can crash as it follows a volume, and the programs of a client that stays get errors.
//
// The client counts for all volumes, because no request says which of them it has mounted. An idle
// client is no safer, because it follows in the middle of its next requests.
func PeerAtRisk(r vfs.ClientRecord) string {
	c, _, _, err := decode(r.ID, r.Record)
	if err == nil && (c.IsLinux() || c.stays) {
		return c.Peer
	}
	return ""
}
