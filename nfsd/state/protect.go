package state

import (
	"crypto/hmac"
	"crypto/sha256"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// A MachineCred identifies the RPCSEC_GSS principal of a call that has integrity protection
// (RFC 8881 §2.10.8.3). It is zero for any other call.
type MachineCred [sha256.Size]byte

// NewMachineCred returns the credential of a principal, whose name includes the realm.
func NewMachineCred(principal string) MachineCred { return sha256.Sum256([]byte(principal)) }

// protected reports whether the client negotiated SP4_MACH_CRED.
func (c *Client) protected() bool { return c.machine != MachineCred{} }

// ManagedBy reports whether the caller may create, bind and destroy c's sessions and destroy c.
func (c *Client) ManagedBy(caller MachineCred) bool { return !c.protected() || c.machine == caller }

// MayManage is Client.ManagedBy for a client ID that an NFSv4.1 or 4.2 operation names.
// NFSv4.0 clients cannot negotiate protection, so these operations do not see them.
func (m *Manager) MayManage(id uint64, caller MachineCred) proto.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch c := m.clients[id]; {
	case c == nil || c.v40() != nil:
		return proto.ErrStaleClientid
	case !c.ManagedBy(caller):
		return proto.ErrWrongCred
	}
	return proto.OK
}

// makeUnguessable replaces the counters in a session ID with a keyed hash.
//
// This also protects the slots in place of NFS4ERR_CONN_NOT_BOUND_TO_SESSION. Every retry after a
// failover would get that error, on which Linux frees the request's slot. The request would
// then come back on another slot and execute twice.
func (m *Manager) makeUnguessable(id *SessionID) {
	mac := hmac.New(sha256.New, m.cfg.Key[:])
	mac.Write([]byte("session"))
	mac.Write(id[:])
	copy(id[8:], mac.Sum(nil))
}
