package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// An NFSv4.1 or 4.2 client keeps its stateids when it follows a volume to another pool (RFC 8881
// §11.14.2). It has another id there, and perhaps had one already. What it recorded in the volume
// belongs to its migrant meanwhile, which every server derives from the client's name, verifier and
// principal. The new server restores that state as after a failover, and checks the MACs of
// unrecorded opens against the client's former ids.

// maxFormer bounds the former ids that are kept for a client. The unrecorded opens of further ones
// are not restored, so the client opens those files again.
const maxFormer = 256

// mayFollow reports whether c may be able to follow a volume with its state. An NFSv4.0 client has
// another name for each server, and Linux cannot follow with TLS.
func (c *Client) mayFollow() bool { return c.Minor > 0 && c.Transport() != TransportTLS }

// follows reports whether c is known to be able to follow a volume with its state.
func (c *Client) follows() bool { return c.Minor > 0 && c.Transport() == TransportPlain }

// deriveMigrant returns the migrant of c's incarnation, or 0 if c cannot follow a volume with its state.
func (c *Client) deriveMigrant() uint64 {
	if !c.mayFollow() {
		return 0
	}
	e := xdr.NewEncoder(nil)
	e.String(c.Owner)
	e.Uint64(c.Verifier)
	e.Uint32(c.Principal.Flavor)
	e.Uint32(c.Principal.UID)
	e.FixedOpaque(c.machine[:])
	sum := sha256.Sum256(e.Bytes())
	return vfs.MigrantID(binary.BigEndian.Uint64(sum[:]))
}

// MigrantOf is Client.Migrant for a client record. It returns 0 if the record is unreadable. If follows
// is false, the client may use TLS although it has a migrant.
func MigrantOf(r vfs.ClientRecord) (id uint64, follows bool) {
	c, _, _, err := decode(r.ID, r.Record)
	if err != nil {
		return 0, false
	}
	return c.deriveMigrant(), c.follows()
}

// Migrant returns the id under which a moved volume keeps the state of a confirmed client, or 0 if
// the client cannot follow a volume with its state.
func (c *Client) Migrant() uint64 { return c.migrant }

// FormerIDs returns what NoteFormerIDs has recorded. The caller must not change it.
func (c *Client) FormerIDs() []uint64 {
	if ids := c.former.Load(); ids != nil {
		return *ids
	}
	return nil
}

// NoteFormerIDs records ids that c had in the earlier pools of a volume. They can include its own.
func (c *Client) NoteFormerIDs(ids []uint64) {
	for _, id := range ids {
		if known := c.FormerIDs(); len(known) < maxFormer && !slices.Contains(known, id) {
			c.mu.Lock()
			c.former.Store(new(append(slices.Clone(c.FormerIDs()), id)))
			c.mu.Unlock()
		}
	}
}

// Migrated reports whether c may have brought state from another pool.
func (c *Client) Migrated() bool { return c.former.Load() != nil }

// Restores reports whether c may hold state that Learn has not restored yet.
func (c *Client) Restores() bool { return c.loaded || c.Migrated() }

// mayHaveIssued reports whether another front-end may have given a stateid to c. No client has
// slot 0.
func (c *Client) mayHaveIssued(o vfs.StateID) bool {
	return c.loaded && otherSlot(o) == c.Slot || c.Migrated() && otherSlot(o) != 0
}

// genuineBefore is genuine for the ids that c had in other pools.
func (m *Manager) genuineBefore(c *Client, o vfs.StateID, f vfs.File) bool {
	return slices.ContainsFunc(c.FormerIDs(), func(id uint64) bool {
		return m.mac(&Client{ID: id}, &o, f) == [3]byte(o[macAt:])
	})
}

// formerHashes returns the hashes that an owner has in the stateids of c's former ids.
func (m *Manager) formerHashes(c *Client, owner []byte) (hashes [][3]byte) {
	for _, id := range c.FormerIDs() {
		hashes = append(hashes, m.ownerHash(&Client{ID: id}, owner, 0))
	}
	return hashes
}

func ownerHashIn(o vfs.StateID) [3]byte { return [3]byte(o[ownerAt:macAt]) }

// migratedOpen returns the owner's open of f if it was restored from a stateid of another pool, and
// is therefore filed under a former hash. c.mu is held.
func (m *Manager) migratedOpen(c *Client, owner []byte, f vfs.File) *Open {
	for _, hash := range m.formerHashes(c, owner) {
		if o := c.opens[openKey{hash, f}]; o != nil && (!o.named || o.owner == string(owner)) {
			o.owner, o.named = string(owner), true
			return o
		}
	}
	return nil
}

// openOf returns the open of f whose owner was given a stateid, or nil. c.mu is held.
func (m *Manager) openOf(c *Client, other vfs.StateID, f vfs.File) *Open {
	if o := c.opens[openKey{ownerHashIn(other), f}]; o != nil || !c.Migrated() {
		return o
	}
	for _, o := range m.clientOpens(c, f) {
		if o.named && slices.Contains(m.formerHashes(c, []byte(o.owner)), ownerHashIn(other)) {
			return o
		}
	}
	return nil
}

// RecordedDigest returns the id that one of c's lock-owners has among the states of a file. An id
// depends on the server that first saw the owner, and must not change while the owner has locks.
func (c *Client) RecordedDigest(states []vfs.State, owner []byte) (vfs.LockOwner, bool) {
	for _, s := range states {
		own := s.Client == c.ID || s.Client == c.migrant
		if own && s.Kind == vfs.StateLock && len(s.Owner) >= len(s.Other) && bytes.Equal(s.Owner[len(s.Other):], owner) {
			return s.Digest, true
		}
	}
	return vfs.LockOwner{}, false
}
