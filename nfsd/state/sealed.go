package state

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A sealed delegation is a read delegation of a file or directory in a sealed tree. No
// operation conflicts with it, so it is not indexed by file and does not hold its file
// open. Only Unseal recalls it.
//
// It is not replicated, yet survives a failover, because its stateid describes it:
//
//	sealedTag 1 byte | volume and inode as uvarints, padded with a nonce, 8 | MAC 3
//
// The MAC covers the client, the file, its Scope and the seal. The next front-end makes the client
// test all its delegations (see Revoked) and restores those whose seal is still in force.
const sealedTag = byte(KindDelegation)<<4 | 0x08 | proto.ShareAccessRead

// snapshotTag replaces sealedTag for a file in a snapshot, whose id follows the inode.
const snapshotTag = sealedTag | 0x04

func isSealed(o vfs.StateID) bool { return o[0] == sealedTag || o[0] == snapshotTag }

// Sealed reports whether d was granted in a sealed tree. The caller does not hold the
// file of such a delegation open.
func (d *Delegation) Sealed() bool { return isSealed(d.other) }

// SealedFile returns the file that the stateid of a sealed delegation claims to be for, without its Gen.
// It returns false for any other stateid.
func (s Stateid) SealedFile() (vfs.File, bool) {
	if !isSealed(s.Other) {
		return vfs.File{}, false
	}
	rest, ok := s.Other[1:macAt], true
	next := func(limit uint64) uint64 {
		v, n := binary.Uvarint(rest)
		rest, ok = rest[max(n, 0):], ok && n > 0 && v <= limit
		return v
	}
	f := vfs.File{Volume: vfs.VolumeID(next(math.MaxUint32)), Ino: vfs.Ino(next(math.MaxUint64))}
	if s.Other[0] == snapshotTag {
		f.Snapshot = vfs.SnapshotID(next(math.MaxUint32))
	}
	return f, ok
}

// sealedFor reports whether s claims to be a sealed delegation of f.
func (s Stateid) sealedFor(f vfs.File) bool {
	claimed, ok := s.SealedFile()
	claimed.Gen = f.Gen
	return ok && claimed == f
}

// sealedOther returns a new stateid, or false if the numbers of f leave no space for a
// nonce. Linux ignores a delegation with the stateid of one that it has returned.
func (m *Manager) sealedOther(c *Client, f, scope vfs.File, seal vfs.SealID, salt []byte) (o vfs.StateID, ok bool) {
	b := append(o[:0], sealedTag)
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(f.Volume)), uint64(f.Ino))
	if !f.Live() {
		b[0] = snapshotTag
		b = binary.AppendUvarint(b, uint64(f.Snapshot))
	}
	if len(b) >= macAt {
		return o, false
	}
	nonce := m.keyed('n', c.ID, salt)
	copy(o[len(b):macAt], nonce[:])
	mac := m.sealedMAC(c, o, f, scope, seal)
	copy(o[macAt:], mac[:])
	return o, true
}

func (m *Manager) sealedMAC(c *Client, o vfs.StateID, f, scope vfs.File, seal vfs.SealID) [3]byte {
	var b [20]byte
	binary.BigEndian.PutUint32(b[:], f.Gen)
	binary.BigEndian.PutUint64(b[4:], seal.CommonIndex())
	binary.BigEndian.PutUint64(b[12:], uint64(scope.Ino))
	return m.keyed('s', c.ID, b[:], o[:macAt])
}

// OfferSealed is Offer for a file or directory under a seal. uid has read permission, and
// salt names the request. It returns nil if c has reached its limit or has f delegated.
// The caller must check the seal again before Grant.
func (m *Manager) OfferSealed(c *Client, f, scope vfs.File, attr *vfs.Attr, seal vfs.SealID, uid uint32, salt []byte) *Delegation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.delegations) >= m.cfg.MaxDelegations {
		return nil
	}
	other, ok := m.sealedOther(c, f, scope, seal, salt)
	if !ok {
		return nil
	}
	d := &Delegation{other: other, client: c, file: f, scope: scope, seal: seal, access: proto.ShareAccessRead, uid: uid}
	if !f.Live() {
		d.attr = new(*attr) // they change with the live file's permissions; see Shown
	}
	return m.enterSealed(d)
}

// Restorable reports whether sid may be a sealed delegation from a previous front-end
// that has not been restored.
func (m *Manager) Restorable(c *Client, sid Stateid) bool {
	if !c.loaded || !isSealed(sid.Other) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.delegations[sid.Other]
	return d == nil || d.phase == offered
}

// RestoreSealed is OfferSealed for a delegation that a previous front-end granted. It
// returns nil unless sid was granted to c for f under the same seal, with no Scope or one of scopes.
func (m *Manager) RestoreSealed(c *Client, sid Stateid, f vfs.File, scopes []vfs.File, seal vfs.SealID) *Delegation {
	scopes = append([]vfs.File{{}}, scopes...)
	i := slices.IndexFunc(scopes, func(scope vfs.File) bool {
		return m.sealedMAC(c, sid.Other, f, scope, seal) == [3]byte(sid.Other[macAt:])
	})
	if !sid.sealedFor(f) || i < 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// The limit is doubled because new grants may have used it up.
	if len(c.delegations)/2 >= m.cfg.MaxDelegations {
		return nil
	}
	// The opener is unknown. Without access, every user's permission is checked.
	return m.enterSealed(&Delegation{other: sid.Other, client: c, file: f, scope: scopes[i], seal: seal})
}

// LoadedAt returns when a client that is Loaded was taken over.
func (c *Client) LoadedAt() cluster.Time { return c.loadedAt }

// enterSealed records and returns d, unless its client has the file delegated. The
// client's mu is held.
func (m *Manager) enterSealed(d *Delegation) *Delegation {
	c := d.client
	if c.dead || c.sealed[d.file] != nil {
		return nil
	}
	for _, o := range m.delegations.of(d.file) {
		if o.client == c {
			return nil
		}
	}
	d.ended = make(chan struct{})
	c.delegations[d.other], c.sealed[d.file] = d, d
	return d
}
