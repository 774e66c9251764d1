package state

import (
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// Limits of recalls.
const (
	retell      = cluster.Time(1e9) // until a client that was not reached is told again
	maxTelling  = 8                 // recalls of one client under way
	maxRefusals = 5                 // times that a client says that it has no such delegation
	maxExtended = 20                // times that one who writes on gets half a lease more
)

// recalls has the delegations that are being recalled.
type recalls struct {
	mu sync.Mutex
	m  map[*Delegation]struct{}
}

func (r *recalls) enter(d *Delegation, now, until cluster.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil {
		r.m = make(map[*Delegation]struct{})
	}
	d.next, d.until = now, until
	r.m[d] = struct{}{}
}

func (r *recalls) leave(d *Delegation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.m, d)
}

// Which delegations Recall is about: bits.
const (
	ToRead  = 1 << iota // those to read
	ToWrite             // those to write
	All     = ToRead | ToWrite
)

func (d *Delegation) is(which int) bool {
	if d.Write() {
		return which&ToWrite != 0
	}
	return which&ToRead != 0
}

// Recall has the delegations of f recalled that others than the client except have: f
// is to be changed, or was, by except, or to be opened by it. fresh: there is something that Recalls returns now. ended,
// unless it is nil, is closed when one of them is in nobody's way any more; then there
// may be others.
func (m *Manager) Recall(f vfs.File, except *Client, which int, now cluster.Time) (fresh bool, ended <-chan struct{}) {
	for _, d := range m.delegations.of(f) {
		if !d.is(which) {
			continue
		}
		c := d.client
		c.mu.Lock()
		if c == except {
			d.own = true
			c.mu.Unlock()
			continue
		}
		if c.delegations[d.other] == d && d.phase != revoked {
			if d.phase != recalled {
				// An offer is not made, and the client need not be told.
				if d.phase == granted {
					m.recalls.enter(d, now, now+m.cfg.Lease)
					fresh = true
				}
				d.phase = recalled
				m.delegations.contend(f, now)
			}
			ended = d.ended
		}
		c.mu.Unlock()
	}
	return fresh, ended
}

// Recalls returns the delegations whose clients are to be told now that they are
// recalled: Told says how that went. It revokes those that should have been returned
// by now, and returns these; their clients are told by SEQUENCE. The lease time is what
// RFC 8881 §10.4.6 grants at least; who writes by a delegation all the time gets more.
func (m *Manager) Recalls(now cluster.Time) (tell, revoked []*Delegation) {
	revoked = m.advanceUnseals(now)
	var late []*Delegation
	telling := make(map[*Client]int)
	m.recalls.mu.Lock()
	for d := range m.recalls.m {
		if d.telling {
			telling[d.client]++
		}
	}
	for d := range m.recalls.m {
		switch {
		case now >= d.until && d.extended < maxExtended && !m.lapsed(d.client, now) && d.wrote.Swap(false):
			d.extended++
			d.until = now + m.cfg.Lease/2
		case now >= d.until || m.lapsed(d.client, now):
			late = append(late, d)
		case !d.telling && !d.heard && now >= d.next && telling[d.client] < maxTelling:
			d.telling = true
			telling[d.client]++
			tell = append(tell, d)
		}
	}
	m.recalls.mu.Unlock()
	for _, d := range late {
		if m.revoke(d) {
			revoked = append(revoked, d)
		}
	}
	return tell, revoked
}

// revoke ends a delegation without its client.
func (m *Manager) revoke(d *Delegation) bool {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	return m.revokeLocked(d)
}

// revokeLocked is revoke with the client's mu held.
func (m *Manager) revokeLocked(d *Delegation) bool {
	c := d.client
	if c.delegations[d.other] != d || d.phase == revoked {
		return false
	}
	d.phase = revoked
	c.revoked.Add(1)
	m.delegations.leave(d)
	m.recalls.leave(d)
	close(d.ended)
	return true
}

// Told says how CB_RECALL of a delegation went: reached with the client's status, or
// not. gone: the client does not have it, and has said so often enough for that not to
// be because of a reply that is under way; its file is not needed for it any more.
func (m *Manager) Told(d *Delegation, reached bool, st proto.Status, now cluster.Time) (gone bool) {
	m.recalls.mu.Lock()
	d.telling, d.next = false, now+retell
	if reached {
		d.heard = st == proto.OK
		if st == proto.ErrBadStateid || st == proto.ErrBadhandle {
			d.refusals++
		}
	}
	gone = d.refusals >= maxRefusals
	m.recalls.mu.Unlock()
	if !gone {
		return false
	}
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delegations[d.other] != d || d.phase == revoked {
		return false
	}
	m.forgetDelegation(d)
	return true
}

// SetDelegating notes that c may have delegations from now on, maybe to write: whoever
// takes it over has to tell it that those to read have ended, and to go on with the
// others. The record changes.
func (m *Manager) SetDelegating(c *Client, write bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v := delegatingVersion(write); c.delegating < v {
		c.delegating = v
		c.changes++
	}
}

// A told lists the requests whose replies say that delegations have ended.
type told struct {
	seqs map[sessionSlot]uint32
	at   cluster.Time // of the first
}

type sessionSlot struct {
	session SessionID
	slot    uint32
}

// Recovering notes that the request on a slot is part of the client's state recovery.
// Linux ignores the SEQUENCE flags in such a reply, so Revoked must repeat them.
// Otherwise a second failover would lose the delegations that were already tested.
func (m *Manager) Recovering(s *Session, slot uint32) {
	s.Client.mu.Lock()
	defer s.Client.mu.Unlock()
	delete(s.Client.told.seqs, sessionSlot{s.ID, slot})
}

// Revoked returns what SEQUENCE says of c's delegations (RFC 8881 §18.46.3):
// proto.Seq4StatusRecallableStateRevoked while some are revoked that the client has
// not freed. After a take-over it is said until the client has certainly heard it: it
// has ended all of them.
func (m *Manager) Revoked(s *Session, slot, seq uint32, now cluster.Time) uint32 {
	c := s.Client
	switch {
	case c.revoked.Load() > 0:
		return proto.Seq4StatusRecallableStateRevoked
	case !c.lost.Load():
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t, key := &c.told, sessionSlot{s.ID, slot}
	if t.seqs == nil {
		*t = told{make(map[sessionSlot]uint32), now}
	}
	// A slot's next request acknowledges its previous reply.
	if last, ok := t.seqs[key]; ok && last != seq || now-t.at > m.cfg.Lease {
		c.hidden.Store(int64(now + hideFor))
		c.lost.Store(false)
		return 0
	}
	t.seqs[key] = seq
	return proto.Seq4StatusRecallableStateRevoked
}

// hideFor is how long a client is given to find out which delegations have ended, in
// nanoseconds, when it has heard that some have.
const hideFor = cluster.Time(5e9)

// Hides reports whether c may believe that it has delegations which have ended with an
// earlier front-end: then it is not told that files have changed, as by Shown. now is
// called if need be.
func (c *Client) Hides(now func() cluster.Time) bool {
	if c.lost.Load() {
		return true
	}
	until := c.hidden.Load()
	if until == 0 {
		return false
	}
	if now() < cluster.Time(until) {
		return true
	}
	c.hidden.Store(0)
	return false
}
