package state

import (
	"maps"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// recallWindow limits a client's delegations under one seal that are recalled but not yet
// returned. The others queue, so that their deadlines do not run.
const recallWindow = 64

// unseals tracks the recalls of sealed delegations. Its mutex precedes all others.
type unseals struct {
	mu sync.Mutex
	m  map[vfs.SealID][]*bulkRecall
}

// A bulkRecall recalls one client's delegations under one seal.
type bulkRecall struct {
	client    *Client
	queued    []*Delegation
	window    []*Delegation // recalled
	revoked   []*Delegation // the client may still rely on them
	progress  cluster.Time  // the time of the start or the last return
	revokedAt cluster.Time  // the time of the last revocation
}

// Unseal starts to recall the delegations under a seal, and returns the number that
// may still be in use. The caller must have stopped granting them, and must process Recalls.
//
// A client that returns none for a lease time has all of them revoked. A revoked
// delegation counts until the client frees it, the client's lease expires, or another
// lease time has passed, in which a live client receives the notice in SEQUENCE. A client
// that has yet to test its delegations after a failover counts as one.
func (m *Manager) Unseal(seal vfs.SealID, now cluster.Time) (outstanding int) {
	u := &m.unseals
	u.mu.Lock()
	defer u.mu.Unlock()
	m.mu.Lock()
	clients := slices.Collect(maps.Values(m.clients))
	m.mu.Unlock()
	started := len(u.m[seal]) > 0
	for _, c := range clients {
		if c.Hides(func() cluster.Time { return now }) && !m.lapsed(c, now) {
			outstanding++
		}
		if started {
			continue
		}
		if list := m.grantedUnder(c, seal); len(list) > 0 {
			u.m[seal] = append(u.m[seal], &bulkRecall{client: c, queued: list, progress: now})
		}
	}
	for _, b := range u.m[seal] {
		outstanding += b.outstanding()
	}
	return outstanding
}

// RecallSealed recalls a sealed delegation that Unseal may have missed. The caller must process Recalls.
func (m *Manager) RecallSealed(d *Delegation, now cluster.Time) {
	u := &m.unseals
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, b := range u.m[d.seal] {
		if b.client == d.client {
			b.queued = append(b.queued, d)
			return
		}
	}
	u.m[d.seal] = append(u.m[d.seal], &bulkRecall{client: d.client, queued: []*Delegation{d}, progress: now})
}

// grantedUnder returns c's delegations under a seal, and withdraws its offers.
func (m *Manager) grantedUnder(c *Client, seal vfs.SealID) (list []*Delegation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.delegations {
		switch {
		case !d.Sealed() || d.seal != seal:
		case d.phase == offered:
			m.forgetDelegation(d)
		case d.phase == granted:
			list = append(list, d)
		}
	}
	return list
}

func (b *bulkRecall) outstanding() int { return len(b.queued) + len(b.window) + len(b.revoked) }

// advanceUnseals advances all bulk recalls, and returns the delegations that it revoked.
func (m *Manager) advanceUnseals(now cluster.Time) (late []*Delegation) {
	u := &m.unseals
	u.mu.Lock()
	defer u.mu.Unlock()
	for seal, list := range u.m {
		for _, b := range list {
			late = append(late, m.advance(b, now)...)
		}
		u.m[seal] = slices.DeleteFunc(list, func(b *bulkRecall) bool { return b.outstanding() == 0 })
		if len(u.m[seal]) == 0 {
			delete(u.m, seal)
		}
	}
	return late
}

// advance refills the window of b. If the client is unresponsive, it instead revokes and
// returns the remaining delegations.
func (m *Manager) advance(b *bulkRecall, now cluster.Time) (late []*Delegation) {
	c := b.client
	c.mu.Lock()
	defer c.mu.Unlock()
	b.collect(now)
	if len(b.queued)+len(b.window) > 0 && c.hidden.Load() > int64(now) {
		c.KeepHiding(now) // the unseal may not be waiting for a delegation that was restored late
	}
	if now-b.progress >= m.cfg.Lease || m.lapsed(c, now) {
		b.window, b.queued = append(b.window, b.queued...), nil
		for _, d := range b.window {
			if m.revokeLocked(d) {
				late = append(late, d)
			}
		}
		b.collect(now)
	}
	for len(b.window) < recallWindow && len(b.queued) > 0 {
		d := b.queued[0]
		b.queued = b.queued[1:]
		if c.delegations[d.other] == d && d.phase == granted {
			d.phase = recalled
			m.recalls.enter(d, now, now+m.cfg.Lease)
			b.window = append(b.window, d)
		}
	}
	if now-b.revokedAt > m.cfg.Lease || m.lapsed(c, now) {
		b.revoked = nil
	}
	for len(b.revoked) > 0 && c.delegations[b.revoked[0].other] != b.revoked[0] {
		b.revoked = b.revoked[1:]
	}
	return late
}

// collect removes returned and revoked delegations from the window. The client's mu is held.
func (b *bulkRecall) collect(now cluster.Time) {
	b.window = slices.DeleteFunc(b.window, func(d *Delegation) bool {
		switch {
		case b.client.delegations[d.other] != d:
			b.progress = now
		case d.phase == revoked:
			b.revoked, b.revokedAt = append(b.revoked, d), now
		default:
			return false
		}
		return true
	})
}
