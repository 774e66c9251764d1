package state

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A Stateid is a stateid4 (RFC 8881 §8.2). Other describes the state, so that the next front-end
// can interpret it:
//
//	kind 4 bits | flags 2 bits | share access 2 bits | client slot 2 bytes | nonce 3 | owner hash 3 | MAC 3
//
// The nonce is derived from the request, so a retry on another front-end yields the same
// stateid.
type Stateid struct {
	Seq   uint32
	Other vfs.StateID
}

// A Kind is the type of state that a stateid refers to.
type Kind uint8

// The kinds of stateid, besides KindDelegation. Other packages use 4 and the values from 6.
const (
	KindOpen Kind = 1
	KindLock Kind = 2
	// KindCreate is an open that was recorded by the command that created its file. The inode
	// number was not yet known, so the MAC omits the file, and the stateid can be restored only
	// from its record.
	KindCreate Kind = 3
)

// The special stateids (RFC 8881 §8.2.3).
var (
	Anonymous = Stateid{}
	Bypass    = Stateid{Seq: ^uint32(0), Other: allOnes}
	Current   = Stateid{Seq: 1}
	Invalid   = Stateid{Seq: ^uint32(0)}

	allOnes = vfs.StateID{255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255}
)

// Unknown is the status for a stateid that may refer to state from before a failover. The caller
// must call Learn for the file and retry. Unknown is never sent to a client.
const Unknown = proto.Status(1<<32 - 2)

// Special reports whether s is Anonymous or Bypass, which refer to no state.
func (s Stateid) Special() bool { return s == Anonymous || s == Bypass }

// Kind returns the type of state that s refers to.
func (s Stateid) Kind() Kind { return Kind(s.Other[0] >> 4) }

// DecodeStateid decodes a stateid4.
func DecodeStateid(d *xdr.Decoder) Stateid {
	s := Stateid{Seq: d.Uint32()}
	copy(s.Other[:], d.FixedOpaque(len(s.Other)))
	return s
}

// Encode appends a stateid4.
func (s Stateid) Encode(e *xdr.Encoder) {
	e.Uint32(s.Seq)
	e.FixedOpaque(s.Other[:])
}

const (
	slotAt  = 1
	nonceAt = 3
	ownerAt = 6
	macAt   = 9
)

func otherAccess(o vfs.StateID) uint32 { return uint32(o[0] & 3) }
func otherSlot(o vfs.StateID) uint16   { return binary.BigEndian.Uint16(o[slotAt:]) }

// keyed returns the first three bytes of a hash of b under the key.
func (m *Manager) keyed(domain byte, client uint64, b ...[]byte) (v [3]byte) {
	var room [160]byte
	buf := append(append(room[:0], m.cfg.Key[:]...), domain)
	buf = binary.BigEndian.AppendUint64(buf, client)
	for _, p := range b {
		buf = binary.BigEndian.AppendUint32(buf, uint32(len(p)))
		buf = append(buf, p...)
	}
	sum := sha256.Sum256(buf)
	copy(v[:], sum[:])
	return v
}

// mac returns the MAC of the bytes of o before macAt.
func (m *Manager) mac(c *Client, o *vfs.StateID, f vfs.File) [3]byte {
	var b [16]byte
	binary.BigEndian.PutUint32(b[:], uint32(f.Volume))
	binary.BigEndian.PutUint64(b[4:], uint64(f.Ino))
	binary.BigEndian.PutUint32(b[12:], f.Gen)
	if !f.Live() {
		return m.keyed('m', c.ID, b[:], o[:macAt], binary.BigEndian.AppendUint32(nil, uint32(f.Snapshot)))
	}
	return m.keyed('m', c.ID, b[:], o[:macAt])
}

// genuine reports whether o was given to c for f by a front-end of this cluster.
func (m *Manager) genuine(c *Client, o vfs.StateID, f vfs.File) bool {
	if Kind(o[0]>>4) == KindCreate || hasDelegationFlag(o, flagCreated) {
		f = vfs.File{}
	}
	mac := m.mac(c, &o, f)
	return otherSlot(o) == c.Slot && [3]byte(o[macAt:]) == mac
}

// Genuine reports whether sid was issued to c for f, even if the state has since ended.
func (m *Manager) Genuine(c *Client, sid Stateid, f vfs.File) bool {
	return m.genuine(c, sid.Other, f)
}

// NewOther returns the "other" field of a stateid for new state of c, with the given kind,
// access and owner. salt identifies the request and the operation. KindCreate ignores f.
func (m *Manager) NewOther(c *Client, kind Kind, access uint32, owner []byte, f vfs.File, salt []byte) vfs.StateID {
	if kind == KindCreate {
		f = vfs.File{}
	}
	tag := byte(kind)<<4 | byte(access&proto.ShareAccessBoth)
	if (kind == KindOpen || kind == KindCreate) && c.Minor > 0 && f.Live() {
		tag |= flagSeqRecorded
	}
	return m.newOther(c, tag, owner, f, salt)
}

// newOther is NewOther for a given first byte.
func (m *Manager) newOther(c *Client, tag byte, owner []byte, f vfs.File, salt []byte) vfs.StateID {
	o := vfs.StateID{tag}
	binary.BigEndian.PutUint16(o[slotAt:], c.Slot)
	h := m.ownerHash(c, owner, 0)
	copy(o[ownerAt:], h[:])
	for try := byte(0); ; try++ {
		nonce := m.keyed('n', c.ID, salt, owner, []byte{try})
		copy(o[nonceAt:], nonce[:])
		mac := m.mac(c, &o, f)
		copy(o[macAt:], mac[:])
		// Try another nonce after a collision in the 48 bits, but let a retry get the same
		// stateid.
		if h := m.table.get(o); h == nil || try == 255 || h.client == c && (h.file == f || Kind(tag>>4) == KindCreate) {
			return o
		}
	}
}

func (m *Manager) ownerHash(c *Client, owner []byte, try byte) [3]byte {
	return m.keyed('o', c.ID, owner, []byte{try})
}
