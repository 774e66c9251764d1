package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// When Linux follows a volume to another pool, it creates its session there from a privileged port,
// but sends the mount's requests from an unprivileged one (rpc_switch_client_transport does not
// copy resvport). So a request satisfies the export option secure if its address created its
// session from a privileged port. See state.Source for why other users cannot name that session.
//
// The trust is in the request and never in its connection, which another user can have next.

// source returns the Source of a session that the caller creates. Neither Kerberos nor RDMA counts
// as a privileged port here, although secure admits both, because any user can have them.
func (c *compound) source() state.Source {
	source := state.Source{Known: true}
	if guard.FromPrivilegedPort(c.call.Conn) {
		source.Root = c.peer()
	}
	return source
}

// trustSession gives the request the view of a privileged port, if its session proves one.
func (c *compound) trustSession(s *state.Session) {
	if c.view.IsUnprivilegedAt(s.Source.Root) {
		c.view = c.p.guard.PrivilegedView(c.call)
	}
}

// needsNewSession reports whether PUTFH may have failed with st only because the session's Source
// is unknown. The request then gets NFS4ERR_BADSESSION. Linux replaces the session from its
// privileged port, and keeps its opens and locks.
//
// The request must have had no effect, because the client repeats it in the new session.
func (c *compound) needsNewSession(st proto.Status) bool {
	if st != proto.ErrPerm && st != proto.ErrStale || c.session == nil || c.index != 1 {
		return false
	}
	return !c.session.Source.Known && c.view.RefusesPort()
}
