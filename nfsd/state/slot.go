package state

import (
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A Fingerprint distinguishes a retry from a different request with the same sequence id. It
// covers only the caller and the number of operations, because a stricter check would refuse
// true retries.
type Fingerprint struct {
	UID, Ops uint32
	Security uint8 // how the caller is authenticated
}

// maxParked bounds the requests that wait for a busy slot.
const maxParked = 4

// A slot holds the last request on a session slot and its reply (RFC 8881 §2.10.6.1).
type slot struct {
	mu  sync.Mutex
	seq uint32
	// unknown is set if only the client knows the slot's sequence id, because a previous
	// front-end used the slot or a request was abandoned.
	unknown bool
	busy    bool
	cached  bool // reply holds the reply to seq
	print   Fingerprint
	reply   []byte
	parked  []parked

	occupant *Occupant // nil unless the running request can be displaced
}

type parked struct {
	same bool // a retry, which gets the reply; otherwise the next request
	ch   chan []byte
}

// An Outcome says what to do with a request.
type Outcome uint8

// The outcomes of Begin.
const (
	Refuse Outcome = iota // reply with the status
	Fresh                 // execute, then call End
	Maybe                 // like Fresh, but the request may already have been executed
	Replay                // send the cached reply
	Park                  // receive the reply from the channel; if it is nil, call Begin again
)

// Begin starts a request on a slot.
//
// A retry of a request in flight is parked and gets the reply of the first execution. It must
// not execute twice, and NFS4ERR_DELAY would stall a Linux client for 15 s. The next request is
// also parked if the client has abandoned its predecessor while that is still in flight.
func (s *Session) Begin(slotid, seq uint32, p Fingerprint) (Outcome, proto.Status, []byte, <-chan []byte) {
	if slotid >= uint32(len(s.slots)) {
		return Refuse, proto.ErrBadslot, nil, nil
	}
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.unknown:
		// This may be a retry of the last request or any later one, because read-only requests
		// leave no trace in the file system.
		l.unknown = false
		l.seq, l.print = seq, p
		l.busy, l.cached = true, false
		return Maybe, proto.OK, nil, nil
	case seq == l.seq+1 && !l.busy:
		l.seq, l.print = seq, p
		l.busy, l.cached = true, false
		return Fresh, proto.OK, nil, nil
	case seq == l.seq+1, seq == l.seq && l.busy:
		same := seq == l.seq
		switch {
		case same && p != l.print:
			return Refuse, proto.ErrSeqFalseRetry, nil, nil
		case len(l.parked) >= maxParked:
			return Refuse, proto.ErrDelay, nil, nil
		}
		ch := make(chan []byte, 1)
		l.parked = append(l.parked, parked{same, ch})
		return Park, proto.OK, nil, ch
	case seq != l.seq || l.seq == 0 && !l.cached:
		return Refuse, proto.ErrSeqMisordered, nil, nil
	case p != l.print:
		return Refuse, proto.ErrSeqFalseRetry, nil, nil
	case !l.cached:
		return Refuse, proto.ErrRetryUncachedRep, nil, nil
	}
	return Replay, proto.OK, append([]byte(nil), l.reply...), nil
}

// End completes the slot's current request, and caches reply unless it is nil. If there is no
// reply to cache and requests are parked, it calls flat to get a copy of the whole reply. Parked
// retries never get the caller's buffer, which may be reused before they read it.
func (s *Session) End(slotid uint32, reply []byte, flat func() []byte) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy = false
	if l.cached = reply != nil; l.cached {
		if cap(l.reply) > 4*len(reply) && cap(l.reply) > 4096 {
			l.reply = nil // do not keep the memory of a rare large reply
		}
		l.reply = append(l.reply[:0], reply...)
	} else if cap(l.reply) > 4096 {
		l.reply = nil
	}
	if len(l.parked) == 0 {
		return
	}
	whole := append([]byte(nil), reply...)
	if reply == nil {
		whole = flat()
	}
	l.wake(whole)
}

// wake resumes the parked requests. l.mu is held.
func (l *slot) wake(reply []byte) {
	for _, p := range l.parked {
		if p.same {
			p.ch <- reply
		} else {
			p.ch <- nil
		}
	}
	l.parked = nil
}

// GiveUp abandons a request whose outcome is unknown. The next request on the slot is treated as
// a possible retry.
func (s *Session) GiveUp(slotid uint32) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy, l.cached, l.unknown = false, false, true
	l.wake(nil)
}

// Undo releases the slot of a Fresh request that has had no effect, so that its repetition is Fresh too.
func (s *Session) Undo(slotid uint32) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seq--
	l.busy = false
	l.wake(nil)
}

// An Occupant is a running request that can lose its slot once its client has abandoned it. Nobody awaits its
// reply then, and the file system refuses its changes if they come after those of the slot's next request.
type Occupant struct {
	Volume  cluster.VolumeID // in which it runs
	Arrived time.Duration    // on any monotonic clock

	displaced bool // under slot.mu
}

// Occupy lets Displace take the slot from its running request, until Vacate.
func (s *Session) Occupy(slotid uint32, o *Occupant) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.occupant = o
}

// Vacate undoes Occupy, if that was called. It returns false if the request has lost its slot, and so
// must not call End, GiveUp or Undo.
func (s *Session) Vacate(slotid uint32, o *Occupant) bool {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	if !o.displaced {
		l.occupant = nil
	}
	return !o.displaced
}

// AnyOccupant reports whether match holds for the Occupant of some slot. match must not call s.
func (s *Session) AnyOccupant(match func(*Occupant) bool) bool {
	for i := range s.slots {
		l := &s.slots[i]
		l.mu.Lock()
		found := l.occupant != nil && match(l.occupant)
		l.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}

// Abandoned returns the volume of the slot's Occupant, if seq belongs to the request after it.
func (s *Session) Abandoned(slotid, seq uint32) (cluster.VolumeID, bool) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.abandonedFor(seq) {
		return 0, false
	}
	return l.occupant.Volume, true
}

// Displace frees the slot if Abandoned still holds. A late retry of the displaced request is refused.
func (s *Session) Displace(slotid, seq uint32) {
	l := &s.slots[slotid]
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.abandonedFor(seq) {
		l.occupant.displaced = true
		l.occupant, l.busy = nil, false
		l.wake(nil)
	}
}

func (l *slot) abandonedFor(seq uint32) bool { return l.occupant != nil && seq == l.seq+1 }

// HighestSlot returns the highest slot id, which never changes.
func (s *Session) HighestSlot() uint32 { return uint32(len(s.slots)) - 1 }
