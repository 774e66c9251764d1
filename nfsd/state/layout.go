package state

import (
	"slices"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// NoteLayout records that c is being granted a pNFS layout with the given share access.
func (c *Client) NoteLayout(access uint32) { c.layouts.Or(access) }

// MayHaveLayout reports whether c may hold a layout, of any file, with the given share
// access. Layouts outlive a failover, so that is true of every client that was taken over.
func (c *Client) MayHaveLayout(access uint32) bool {
	return c.loaded && c.Minor > 0 || c.layouts.Load()&access != 0
}

// IssuedForReading reports whether any identity issued sid to a client as an open or
// delegation that reads f. Such state is not replicated, so it may have ended since.
// scope is from f's handle, and seal is the one in force, if any.
func (m *Manager) IssuedForReading(client uint64, sid Stateid, f, scope vfs.File, seal vfs.SealID) bool {
	c := &Client{ID: client, Slot: otherSlot(sid.Other)}
	if sid.sealedFor(f) {
		return m.sealedMAC(c, sid.Other, f, scope, seal) == [3]byte(sid.Other[macAt:])
	}
	return (sid.Kind() == KindOpen || sid.Kind() == KindDelegation || sid.Kind() == KindLock && !f.Live()) &&
		otherAccess(sid.Other) == proto.ShareAccessRead && m.genuine(c, sid.Other, f)
}

// CheckRecorded checks a stateid for I/O against the replicated states of its file.
func CheckRecorded(states []vfs.State, client uint64, sid Stateid, access uint32) proto.Status {
	i := slices.IndexFunc(states, func(s vfs.State) bool {
		return s.Client == client && s.Other == sid.Other && s.Kind != vfs.StateCopy
	})
	if i < 0 {
		return proto.ErrBadStateid
	}
	writes := func(s vfs.State) bool {
		return s.Client == client && (s.Kind == vfs.StateDelegation || s.Kind == vfs.StateOpen && s.Access&vfs.ShareWrite != 0)
	}
	// A lock's open may have had another stateid before a failover, so any open counts.
	if access == proto.ShareAccessRead || writes(states[i]) || states[i].Kind == vfs.StateLock && slices.ContainsFunc(states, writes) {
		return proto.OK
	}
	return proto.ErrOpenmode
}

// IDAmong returns the id that c's present incarnation has in another identity's records, or 0.
func (c *Client) IDAmong(records []vfs.ClientRecord) uint64 {
	for _, r := range records {
		if o, _, _, err := decode(r.ID, r.Record); err == nil && o.Minor == c.Minor && o.Owner == c.Owner && o.Verifier == c.Verifier {
			return r.ID
		}
	}
	return 0
}
