package nlm

import (
	"cmp"
	"hash/crc32"
	"math/bits"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// The calls of one owner on one file take effect in the order in which the client made them.
// Linux sends the LOCK, CANCEL and UNLOCK of a killed process without waiting for replies, and
// calls run concurrently, are retransmitted and can reach different nodes. A LOCK that ran last
// would never be released.
//
// XIDs give the order. No call waits for an earlier one, which may never arrive. Instead, a
// call that has been overtaken leaves alone what the later ones did. The server remembers each
// owner's latest calls, and the volume stores the XID of the latest LOCK and UNLOCK of a range
// for the node that takes over.

const (
	// xidWindow is the most calls that a client is taken to make while one is in flight.
	xidWindow = 4096
	// The server remembers up to maxHistory calls of an owner on a file, for historyAge.
	maxHistory = 16
	historyAge = 10 * time.Minute
	// trendCalls is the number of calls without a rising XID after which a client is taken to
	// count down.
	trendCalls = 4
)

// follows reports whether a client that counts up chose xid shortly after earlier. Clients count
// in their native byte order.
func follows(xid, earlier uint32) bool {
	return xid != earlier && min(xid-earlier, bits.ReverseBytes32(xid)-bits.ReverseBytes32(earlier)) < xidWindow
}

// A direction is the way in which a connection's XIDs run. Kernels count up, but the Sun RPC
// library counts down. Its calls are synchronous, so they need no ordering.
type direction uint8

const (
	undecided direction = iota
	up
	notUp
)

// An xidTrend finds the direction of one client address and port.
type xidTrend struct {
	mu    sync.Mutex
	last  uint32
	calls int // stops at trendCalls
	rose  bool
}

// observe records a call, and returns the direction so far.
func (t *xidTrend) observe(xid uint32) direction {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rose = t.rose || t.calls > 0 && follows(xid, t.last)
	t.last = xid
	switch {
	case t.rose:
		return up
	case t.calls == trendCalls:
		return notUp
	}
	t.calls++
	return undecided
}

// A pastCall is a LOCK, CANCEL or UNLOCK that has run.
type pastCall struct {
	xid, proc  uint32
	port       uint16
	exclusive  bool
	start, end uint64
	at         cluster.Time
}

func (p *pastCall) isLock() bool { return p.proc == procLock || p.proc == procNMLock }

func (r *request) peer() netip.AddrPort { return addrPort(r.call.Conn.RemoteAddr()) }

// takeTurn prepares a LOCK, CANCEL or UNLOCK. The caller holds the owner's mutex.
func (r *request) takeTurn() error {
	r.direction = r.trends.getOrPut(r.peer(), func() *xidTrend { return new(xidTrend) }).observe(r.call.XID)
	history, _ := r.history.get(ownerKey{r.file, r.want.Owner})
	now := r.cfg.Now()
	for _, p := range history {
		if follows(p.xid, r.call.XID) && p.start <= r.want.End && r.want.Start <= p.end && time.Duration(now-p.at) < historyAge {
			// Refusing a LOCK only delays it, but skipping a release could leave a lock behind.
			if r.isLock() && r.direction != notUp || r.direction == up && p.port == r.peer().Port() {
				r.later = append(r.later, p)
			}
		}
	}
	if r.proc == procCancel {
		return nil
	}
	return r.useStoredOrder()
}

// endTurn records a call that has run.
func (r *request) endTurn() {
	key := ownerKey{r.file, r.want.Owner}
	history, _ := r.history.get(key)
	history = slices.Delete(history, 0, max(0, len(history)-maxHistory+1))
	r.history.put(key, append(history, pastCall{
		xid: r.call.XID, proc: r.proc, port: r.peer().Port(), exclusive: r.exclusive, start: r.want.Start, end: r.want.End, at: r.cfg.Now(),
	}))
}

// The low bits of an origin's checksum. The others identify the owner, file and range.
const (
	sumExclusive = 1 << iota
	sumCountsUp
	sumFlags = 1<<iota - 1
)

// lockSlots is the number of stored results of a connection's LOCK calls, and of its UNLOCK calls.
const lockSlots = 1024

// useStoredOrder gives a LOCK or UNLOCK an origin, so that it takes effect once. After a failover,
// it also adds the opposite call for the same range to r.later, if the previous node ran it first.
// Origins are stored, so every release must derive the same ones.
func (r *request) useStoredOrder() error {
	var e xdr.Encoder
	e.Raw(r.want.Owner[:])
	e.Uint64(uint64(r.file.Ino))
	e.Uint64(r.want.Start)
	e.Uint64(r.want.End)
	sum := crc32.ChecksumIEEE(e.Bytes()) &^ sumFlags

	own, tookOver := r.cfg.Sessions.Assign(replay.KeyOf(r.call), r.cfg.Now())
	own.Slot, own.Sum = replay.NumSlots+2*(sum>>2%lockSlots), sum
	opposite := own
	if r.isLock() {
		opposite.Slot++
		if r.exclusive {
			own.Sum |= sumExclusive
		}
		if r.direction == up {
			own.Sum |= sumCountsUp
		}
	} else {
		own.Slot++
	}
	r.req.SetOrigin(own, tookOver)

	if !tookOver || r.direction == notUp {
		return nil
	}
	last, found, err := r.cfg.FS.LastInSlot(r.req, r.file, opposite)
	if !found || last.Sum&^sumFlags != sum || !follows(last.Seq, r.call.XID) {
		return err
	}
	later := pastCall{proc: procUnlock, start: r.want.Start, end: r.want.End}
	if !r.isLock() {
		later.proc, later.exclusive = procLock, last.Sum&sumExclusive != 0
	}
	if r.isLock() || last.Sum&sumCountsUp != 0 {
		r.later = append(r.later, later)
	}
	return nil
}

// lockOvertaken reports whether a later call has released the range of this LOCK, or changed its mode.
func (r *request) lockOvertaken() bool {
	return slices.ContainsFunc(r.later, func(p pastCall) bool { return !p.isLock() || p.exclusive != r.exclusive })
}

// requestedAgain reports whether a later LOCK has asked for exactly the range of this call.
func (r *request) requestedAgain() bool {
	return slices.ContainsFunc(r.later, func(p pastCall) bool { return p.isLock() && p.start == r.want.Start && p.end == r.want.End })
}

// rangesToUnlock returns the range of this UNLOCK without what later LOCK calls have taken.
func (r *request) rangesToUnlock() (ranges []vfs.Lock, _ error) {
	slices.SortFunc(r.later, func(a, b pastCall) int { return cmp.Compare(a.start, b.start) })
	rest := r.want
	for _, p := range r.later {
		if !p.isLock() || p.end < rest.Start {
			continue
		}
		held, err := r.holds(vfs.Lock{Start: max(p.start, rest.Start), End: min(p.end, rest.End), Exclusive: p.exclusive})
		if err != nil {
			return nil, err
		}
		if !held {
			continue
		}
		if rest.Start < p.start {
			ranges = append(ranges, vfs.Lock{Owner: rest.Owner, Start: rest.Start, End: p.start - 1})
		}
		if p.end >= rest.End {
			return ranges, nil
		}
		rest.Start = p.end + 1
	}
	return append(ranges, rest), nil
}
