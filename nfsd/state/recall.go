package state

import (
	"strings"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// Limits of recalls.
const (
	recallRetry        = cluster.Time(1e9) // the delay before CB_RECALL is sent again
	maxRecallsInFlight = 8                 // per client
	maxRefusals        = 5                 // how often a client must deny having a delegation
	maxExtended        = 20                // how often a holder that needs time gets another half lease
)

// recalls holds the delegations that are being recalled.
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

// These bits select the delegations for Recall.
const (
	ToRead  = 1 << iota // read delegations
	ToWrite             // write delegations
	All     = ToRead | ToWrite
)

func (d *Delegation) is(which int) bool {
	if d.Write() {
		return which&ToWrite != 0
	}
	return which&ToRead != 0
}

// Recall starts to recall the delegations of f that which selects, other than those of except,
// the client that is changing or opening f.
//
// fresh reports that Recalls has new work. ended, if not nil, is closed when one of the
// delegations ends. Others may remain, so the caller must then call Recall again.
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
				// An offer is simply not granted, so it needs no callback.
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

// Recalls returns the delegations for which a CB_RECALL is due. The caller reports each outcome
// with Told. Recalls also revokes and returns the overdue delegations, whose clients find out
// from SEQUENCE.
//
// A holder has one lease time, the minimum in RFC 8881 §10.4.6, and longer while it keeps
// writing under the delegation, is excused or may be reconnecting.
func (m *Manager) Recalls(now cluster.Time) (due, revoked []*Delegation) {
	revoked = m.advanceUnseals(now)
	var late []*Delegation
	sending := make(map[*Client]int)
	m.recalls.mu.Lock()
	for d := range m.recalls.m {
		if d.sending {
			sending[d.client]++
		}
	}
	for d := range m.recalls.m {
		switch {
		case now >= d.until && d.extended < maxExtended && !m.lapsed(d.client, now) && m.needsTime(d, now):
			d.extended++
			d.until = now + m.cfg.Lease/2
		case now >= d.until || m.lapsed(d.client, now):
			late = append(late, d)
		case !d.sending && !d.acknowledged && now >= d.next && sending[d.client] < maxRecallsInFlight:
			d.sending = true
			sending[d.client]++
			due = append(due, d)
		}
	}
	m.recalls.mu.Unlock()
	for _, d := range late {
		if m.revoke(d) {
			revoked = append(revoked, d)
		}
	}
	return due, revoked
}

// needsTime reports whether the holder has written since the last call, or the server or a dead connection is delaying it.
func (m *Manager) needsTime(d *Delegation, now cluster.Time) bool {
	return d.wrote.Swap(false) || d.client.isExcused(now) || m.mayBeReconnecting(d.client, now)
}

// revoke ends a delegation without the client's consent. It reports whether the delegation was
// still in force.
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

// Told records the outcome of a CB_RECALL. st is the client's status if it was reached.
//
// gone reports that the client has denied having the delegation too often for a reply in flight
// to be the cause. The delegation is then dropped, and the caller must release its hold on the
// file.
func (m *Manager) Told(d *Delegation, reached bool, st proto.Status, now cluster.Time) (gone bool) {
	m.recalls.mu.Lock()
	d.sending, d.next = false, now+recallRetry
	if reached {
		d.acknowledged = st == proto.OK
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

// SetDelegating changes c's record to say that it may have delegations, or write delegations if
// write is set. The next front-end then reports the read delegations as revoked and restores the
// write delegations.
func (m *Manager) SetDelegating(c *Client, write bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v := delegatingVersion(write); c.delegating < v {
		c.delegating = v
		c.changes++
	}
}

// testsDelegations is a bit in the id of a client that answers SEQ4_STATUS_RECALLABLE_STATE_REVOKED by testing its
// delegations, and keeps its other state. The ids of an epoch never count up to it.
const testsDelegations = 1 << 31

// MayHaveDelegations reports whether c may be granted delegations. After a failover, only that flag can make a client
// name the delegations that it has. Linux before 5.2 then gives up all its locks, and FreeBSD ignores it.
// A Linux client that an earlier release has marked gets the flag in any case.
func (c *Client) MayHaveDelegations() bool {
	return c.ID&testsDelegations != 0 || c.Delegating(false) && strings.HasPrefix(c.Owner, "Linux NFSv4")
}

// lossNotices lists the requests whose replies reported that delegations have ended.
type lossNotices struct {
	seqs map[sessionSlot]uint32
	at   cluster.Time // the time of the first reply
	lone bool         // a reply to a lone SEQUENCE has reported it
}

type sessionSlot struct {
	session SessionID
	slot    uint32
}

// Recovering notes that the request on a slot is part of the client's state recovery.
// Linux ignores the SEQUENCE flags in such a reply, so Revoked must repeat them.
// Otherwise a second failover would lose the delegations that were already tested.
func (m *Manager) Recovering(s *Session, slot uint32, now cluster.Time) {
	c := s.Client
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.lossNotices.seqs, sessionSlot{s.ID, slot})
	if c.lossNotices.lone && c.lost.Load() {
		c.KeepHiding(now)
		c.lost.Store(false)
	}
}

// Renewing notes that the request on a slot is a lone SEQUENCE. Linux heeds the flags in the reply if it renews its
// lease, but not if it checks the lease after a timeout or a CB_RECALL_SLOT. Only a recovery that follows tells which.
func (m *Manager) Renewing(s *Session, slot uint32) {
	c := s.Client
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.lossNotices.seqs, sessionSlot{s.ID, slot})
	c.lossNotices.lone = true
}

// Revoked returns the SEQUENCE status flags for the client's delegations (RFC 8881 §18.46.3).
// proto.Seq4StatusRecallableStateRevoked is set while the client has revoked delegations that it
// has not freed. After a failover, which ends read delegations, it is set until the client has
// certainly received it.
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
	t, key := &c.lossNotices, sessionSlot{s.ID, slot}
	if t.seqs == nil {
		*t = lossNotices{seqs: make(map[sessionSlot]uint32), at: now}
	}
	// A slot's next request acknowledges its previous reply.
	if last, ok := t.seqs[key]; ok && last != seq || now-t.at > m.cfg.Lease {
		c.KeepHiding(now)
		c.lost.Store(false)
		return 0
	}
	t.seqs[key] = seq
	return proto.Seq4StatusRecallableStateRevoked
}

// hideFor is the time, in nanoseconds, that a client gets to test its delegations after it
// learns that some have ended, and after each one that it has restored.
const hideFor = cluster.Time(5e9)

// KeepHiding makes Hides report true for hideFor from now.
func (c *Client) KeepHiding(now cluster.Time) { c.hidden.Store(int64(now + hideFor)) }

// Hides reports whether c may still rely on delegations that ended with a previous front-end.
// Changes to files must then be hidden from it, for the reason given at Shown. now is called
// only if the time is needed.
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

// AnyHides reports whether Hides is true for some client.
func (m *Manager) AnyHides(now cluster.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		if c.Hides(func() cluster.Time { return now }) {
			return true
		}
	}
	return false
}
