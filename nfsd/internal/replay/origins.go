package replay

import (
	"crypto/sha256"
	"math/bits"
	"net/netip"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// NumSlots is the number of request slots per client host.
	NumSlots = 1024
	// hostTimeout is how long the results of an idle host are kept. It is far longer
	// than a client retransmits.
	hostTimeout = cluster.Time(60 * 60 * 1e9)
)

// Origins derives a vfs.Origin for each request. Each client host counts as one session,
// which bounds the results stored for it; the checksum distinguishes its connections.
// These connections can overwrite each other's results, so use Sessions where possible.
// Origins are stored in the file system, so every node and release must derive the same
// ones. It is safe for concurrent use.
type Origins struct {
	namespace string
	tookOver  bool
	started   cluster.Time

	mu       sync.Mutex
	lastSeen map[netip.Addr]cluster.Time
}

// NewOrigins returns the Origins of a front-end that starts at now. The namespace must be
// unique to the protocol and identity, and equal on all nodes. Set tookOver if another
// front-end may have served the identity before.
func NewOrigins(namespace string, tookOver bool, now cluster.Time) *Origins {
	return &Origins{namespace: namespace, tookOver: tookOver, started: now, lastSeen: make(map[netip.Addr]cluster.Time)}
}

// Assign returns the arguments of vfs.Request.SetOrigin for a request: its origin, and
// whether a previous front-end may have executed it. It marks the host as active.
func (o *Origins) Assign(k Key, now cluster.Time) (origin vfs.Origin, replay bool) {
	host := k.peer.Addr()
	o.mu.Lock()
	o.lastSeen[host] = now
	o.mu.Unlock()
	origin = vfs.Origin{Session: o.session(host), Slot: slot(k.xid), Seq: k.xid, Sum: k.sum}
	return origin, o.tookOver && now-o.started < maxAge
}

// Expire forgets idle hosts and returns their sessions, for vfs.FS.DropSessions.
func (o *Origins) Expire(now cluster.Time) (sessions [][16]byte) {
	for _, host := range o.removeIdle(now) {
		sessions = append(sessions, o.session(host))
	}
	return sessions
}

func (o *Origins) removeIdle(now cluster.Time) (hosts []netip.Addr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for host, at := range o.lastSeen {
		if now-at > hostTimeout {
			hosts = append(hosts, host)
			delete(o.lastSeen, host)
		}
	}
	return hosts
}

// session returns the session ID that represents a host.
func (o *Origins) session(host netip.Addr) (id [16]byte) {
	sum := sha256.Sum256(append([]byte(o.namespace+"\x00"), host.AsSlice()...))
	copy(id[:], sum[:])
	return id
}

// slot maps an XID to a slot. A stored result lasts until its slot is reused, so
// concurrent requests need different slots. Clients increment XIDs in their native byte
// order, so both ends of the XID contribute.
func slot(xid uint32) uint32 { return (xid ^ bits.ReverseBytes32(xid)) % NumSlots }
