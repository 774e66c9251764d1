package state

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestRecallRacesWithEnd ends a delegation after another goroutine has found it. That goroutine must not recall, revoke or
// drop it again, or its file would be released twice.
func TestRecallRacesWithEnd(t *testing.T) {
	for name, end := range map[string]func(*Manager, *Delegation){
		"returned": func(m *Manager, d *Delegation) { m.Return(d.client, d.Stateid(), theFile) },
		"revoked":  func(m *Manager, d *Delegation) { m.revoke(d) },
	} {
		t.Run(name, func(t *testing.T) {
			m, a, _ := delegationHolders(t)
			d := grantDelegation(t, m, a, theFile, proto.ShareAccessRead)
			m.Recall(theFile, nil, All, 0)
			end(m, d)
			due, _ := m.Recalls(0)
			if len(due) > 0 || m.Returning(a, d.Stateid(), theFile) != nil {
				t.Error("the delegation is still to be recalled or returned")
			}
			for range maxRefusals {
				if m.Told(d, true, proto.ErrBadStateid, 0) {
					t.Error("a late reply drops the delegation")
				}
			}

			m.delegations.adopt(d) // what Recall has read before the end
			fresh, ended := m.Recall(theFile, nil, All, 0)
			if fresh || ended != nil {
				t.Error("a change waits for the delegation")
			}
			m.recalls.enter(d, 0, 0) // what Recalls has read before the end
			_, revoked := m.Recalls(0)
			if len(revoked) > 0 {
				t.Error("the delegation is revoked")
			}
		})
	}
}

// TestRecallsInFlightCount checks that a client gets no further CB_RECALL while the most that it may have are unanswered.
// Another client's recall must be due meanwhile.
func TestRecallsInFlightCount(t *testing.T) {
	m, a, b := delegationHolders(t)
	m.cfg.MaxDelegations = maxRecallsInFlight + 2
	many(m, a, maxRecallsInFlight+1)
	for i := range vfs.Ino(maxRecallsInFlight + 1) {
		m.Recall(vfs.File{Volume: 2, Ino: i}, nil, All, 0)
	}
	first, _ := m.Recalls(0)
	more, _ := m.Recalls(0)
	if len(first) != maxRecallsInFlight || len(more) > 0 {
		t.Errorf("got %d recalls and then %d", len(first), len(more))
	}
	other := grantDelegation(t, m, b, theFile, proto.ShareAccessRead)
	m.Recall(theFile, nil, All, 0)
	if due, _ := m.Recalls(0); len(due) != 1 || due[0] != other {
		t.Errorf("got %d recalls, want only that of the other client", len(due))
	}
}

// TestRecallDeadline recalls a write delegation whose holder uses it every second. Only writes extend the deadline, a
// limited number of times, and only while the client renews its lease.
func TestRecallDeadline(t *testing.T) {
	const recalledAt, lease = 5 * second, 10 * second
	for name, c := range map[string]struct {
		access uint32
		renews bool
		want   cluster.Time
	}{
		"reader": {proto.ShareAccessRead, true, recalledAt + lease},
		"writer": {proto.ShareAccessWrite, true, recalledAt + lease + maxExtended*lease/2},
		"lapsed": {proto.ShareAccessWrite, false, recalledAt + lease},
	} {
		m, a, _ := delegationHolders(t)
		d := grantDelegation(t, m, a, theFile, both)
		m.Recall(theFile, nil, All, recalledAt)
		a.Renew(recalledAt - 1)
		now := recalledAt
		for m.Delegated() && now <= c.want {
			now += second
			if c.renews {
				a.Renew(now)
			}
			m.CheckIO(a, d.Stateid(), theFile, c.access, 7)
			m.Recalls(now)
		}
		if now != c.want {
			t.Errorf("%s: got the end at %d, want %d", name, now, c.want)
		}
	}
}

// TestRecallWaitsForReconnection recalls a write delegation just after an outage. Its silent holder must keep the
// delegation and its lease until it has had the time to reconnect, and no longer.
func TestRecallWaitsForReconnection(t *testing.T) {
	const restartedAt, reconnect = 5 * second, 90 * second
	m, a, _ := delegationHolders(t)
	m.cfg.Reconnect = reconnect
	grantDelegation(t, m, a, theFile, both)
	m.RestartLeases(restartedAt)
	m.Recall(theFile, nil, All, restartedAt)
	now := restartedAt
	for m.Delegated() && now <= restartedAt+reconnect {
		if gone := m.ExpireClient(a.ID, now); gone != nil {
			t.Fatalf("the lease has ended at %d", now)
		}
		now += second
		m.Recalls(now)
	}
	if now != restartedAt+reconnect || m.ExpireClient(a.ID, now) == nil {
		t.Errorf("the delegation has ended at %d, want it and the lease to end at %d", now, restartedAt+reconnect)
	}
}

// TestDelegatingRecordOnlyRises checks that a client's record changes once for each stronger kind of delegation.
func TestDelegatingRecordOnlyRises(t *testing.T) {
	m, a, _ := delegationHolders(t)
	for i, step := range []struct{ write, changes bool }{{false, true}, {false, false}, {true, true}, {true, false}, {false, false}} {
		m.SetDelegating(a, step.write)
		r, changed := m.Record(a.ID)
		if changed != step.changes {
			t.Errorf("step %d: got changed %v, want %v", i, changed, step.changes)
		}
		m.Recorded(r)
	}
}

// TestLostDelegationsNoticeEnds repeats one request after a failover. The notice must be repeated with it, for one lease
// time. A client that had no delegations must get no notice.
func TestLostDelegationsNoticeEnds(t *testing.T) {
	old, a, b := delegationHolders(t)
	old.SetDelegating(a, false)
	m := failOver(t, old)
	for _, step := range []struct {
		client *Client
		now    cluster.Time
		want   uint32
	}{
		{b, second, 0},
		{a, second, proto.Seq4StatusRecallableStateRevoked},
		{a, second + m.cfg.Lease, proto.Seq4StatusRecallableStateRevoked},
		{a, second + m.cfg.Lease + 1, 0},
	} {
		session := m.Sessions(m.Client(step.client.ID))[0]
		got := m.Revoked(session, 0, 7, step.now)
		if got != step.want {
			t.Errorf("%s at %d: got the flags %#x, want %#x", step.client.Owner, step.now, got, step.want)
		}
	}
}
