package replay

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"math/bits"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/twogen"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// NumSlots is the number of request slots of a session.
	NumSlots = 1024
	// hostTimeout is how long the results of an idle session are kept. It is far longer
	// than a client retransmits.
	hostTimeout = cluster.Time(60 * 60 * 1e9)
	// maxGeneration bounds the sessions of one generation, and those that Idle returns.
	maxGeneration = 1 << 15
)

// Sessions derives a vfs.Origin for each request. Each client address and port has its own slots, so that
// a host's other connections cannot overwrite a result. Its session ids share a prefix, by
// which a front-end finds those that its predecessors left. Every node and release must
// derive the same origins. It is safe for concurrent use.
type Sessions struct {
	prefix   [8]byte
	tookOver bool

	// A session is idle once it has been unused for a whole generation, which ends
	// after hostTimeout or when it is full.
	mu         sync.Mutex
	started    cluster.Time // or the time of the last ExpectReplays
	used       twogen.Map[[16]byte, struct{}]
	rotated    cluster.Time
	hasRotated bool // no session is idle in the first generation
}

// NewSessions returns the Sessions of a front-end that starts at now, for the identity with this
// server owner. Set tookOver if another front-end may have served the identity before.
func NewSessions(serverOwner string, tookOver bool, now cluster.Time) *Sessions {
	return &Sessions{prefix: cluster.V3SessionPrefix(serverOwner), tookOver: tookOver, started: now, rotated: now}
}

// TookOver reports whether another front-end may have served the identity before.
func (s *Sessions) TookOver() bool { return s.tookOver }

// ExpectReplays makes Assign treat the next calls as it does just after the start, because this front-end has left
// a call unanswered that a previous one may have executed.
func (s *Sessions) ExpectReplays(now cluster.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started = now
}

// Prefix returns the first bytes of all session ids.
func (s *Sessions) Prefix() []byte { return s.prefix[:] }

// Assign returns the arguments of vfs.Request.SetOrigin for an NFSv3 or NLM call: its origin, and
// whether a previous front-end may have executed it. It marks the session as active.
func (s *Sessions) Assign(k Key, now cluster.Time) (origin vfs.Origin, replay bool) {
	return s.assign(k, k.HostHash(), now)
}

// Assign40 is Assign for an NFSv4.0 call. It inverts the hash of the host, so that a search
// by the HostPrefix of an NFSv3 call does not find the results of that host's NFSv4.0 calls.
func (s *Sessions) Assign40(k Key, now cluster.Time) (origin vfs.Origin, replay bool) {
	return s.assign(k, ^k.HostHash(), now)
}

func (s *Sessions) assign(k Key, host uint64, now cluster.Time) (origin vfs.Origin, replay bool) {
	origin = vfs.Origin{Slot: slot(k.xid), Seq: k.xid, Sum: k.sum}
	copy(origin.Session[:], s.prefix[:])
	binary.BigEndian.PutUint64(origin.Session[len(s.prefix):], host^k.connection())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate(now)
	s.used.Put(origin.Session, struct{}{})
	return origin, s.tookOver && now-s.started < maxAge
}

// slot maps an XID to a slot. A stored result lasts until its slot is reused, so
// concurrent requests need different slots. Clients increment XIDs in their native byte
// order, so both ends of the XID contribute.
func slot(xid uint32) uint32 { return (xid ^ bits.ReverseBytes32(xid)) % NumSlots }

// HostPrefix returns the first bytes of the session id of an origin from Sessions.Assign. They are the same for all
// connections of a host, because Key.connection changes only the last three bytes.
func HostPrefix(o *vfs.Origin) []byte { return o.Session[:len(o.Session)-3] }

func (s *Sessions) rotate(now cluster.Time) {
	if now-s.rotated >= hostTimeout || s.used.YoungLen() >= maxGeneration {
		s.used.Rotate()
		s.rotated, s.hasRotated = now, true
	}
}

// Idle returns the stored sessions whose results can be deleted.
func (s *Sessions) Idle(stored iter.Seq[[16]byte], now cluster.Time) (idle [][16]byte) {
	for id := range stored {
		s.mu.Lock()
		s.rotate(now)
		if _, used := s.used.Get(id); s.hasRotated && !used {
			idle = append(idle, id)
		}
		s.mu.Unlock()
		if len(idle) == maxGeneration {
			break
		}
	}
	return idle
}

// connection distinguishes the connections of one host, also after they have reconnected. RDMA
// has no port that lasts, but each connection counts its XIDs up from a random number. The last
// byte of a little-endian client's XID then changes only every 16 million calls. If the client is
// big-endian, that byte also selects the slot, so it gets no more slots in all.
func (k Key) connection() uint64 {
	if k.peer.IsValid() && k.peer.Port() == 0 {
		return uint64(k.xid&0xff) << 16
	}
	return uint64(k.peer.Port())
}

// HostHash returns a permanent hash of the client's address.
func (k Key) HostHash() uint64 {
	addr := k.peer.Addr().As16()
	sum := sha256.Sum256(addr[:])
	return binary.BigEndian.Uint64(sum[:])
}
