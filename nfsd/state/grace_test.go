package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// afterGraceRecovery returns the front-end that takes over m's clients after a recovery.
func afterGraceRecovery(t *testing.T, m *Manager, recovery, ended uint64) *Manager {
	t.Helper()
	m.cfg.Recovery, m.cfg.Ended = recovery, ended
	return failOver(t, m)
}

// TestGraceAcrossTwoRecoveries takes a client through the recoveries 20 and 30. It may reclaim after the second
// unless it has rebooted, or the first grace period has ended before it had reclaimed (RFC 8881 §8.4.3).
func TestGraceAcrossTwoRecoveries(t *testing.T) {
	const absent, same, rebooted = 0, 41, 42 // the verifier with which the client returns
	for _, k := range []struct {
		name     string
		minor    uint32
		first    uint64
		complete bool
		ended    uint64
		second   uint64
		want     bool
	}{
		{"absent from an interrupted grace period", 1, absent, false, 10, same, true},
		{"absent from a whole grace period", 1, absent, false, 20, same, false},
		{"reclaiming in an interrupted grace period", 1, same, false, 10, same, true},
		{"reclaiming when the grace period ended", 1, same, false, 20, same, false},
		{"finished in time", 1, same, true, 20, same, true},
		{"finished in time, and rebooted since", 1, same, true, 20, rebooted, false},
		{"had nothing to reclaim", 1, rebooted, false, 20, rebooted, true},
		{"NFSv4.0, absent from an interrupted grace period", 0, absent, false, 10, same, true},
		{"NFSv4.0, absent from a whole grace period", 0, absent, false, 20, same, false},
		{"NFSv4.0, present", 0, same, false, 20, same, true},
		{"NFSv4.0, rebooted", 0, same, false, 20, rebooted, false},
	} {
		m := afterGraceRecovery(t, enrolManager(), 10, 10)
		enrolled(t, m, "a", k.minor)
		m = afterGraceRecovery(t, m, 20, 10)
		if k.first != absent {
			c, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Verifier: k.first, Minor: k.minor})
			c.seq = 0 // a csa_sequence that has wrapped around does not make it an NFSv4.0 client
			if k.complete {
				m.ReclaimComplete(c, false)
			}
		}
		m = afterGraceRecovery(t, m, 30, k.ended)
		c, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Verifier: k.second, Minor: k.minor})
		if got := m.Reclaims(c); got != k.want {
			t.Errorf("%s: Reclaims is %v", k.name, got)
		}
	}
}

// TestGraceIsAwaitedUntilComplete follows one client through a recovery. Its record must ask for a grace period until
// it sends RECLAIM_COMPLETE, also across a failover. A client that is new since the recovery never asks for one.
func TestGraceIsAwaitedUntilComplete(t *testing.T) {
	m := enrolManager()
	check := func(who string, c *Client, obsolete, reclaims bool) {
		t.Helper()
		needs := MayNeedGrace(enrolledRecord(c), 20)
		if m.IsObsolete(c.ID) != obsolete || m.Reclaims(c) != reclaims || needs != (obsolete || reclaims) {
			t.Errorf("%s: obsolete %v, reclaims %v, needs grace %v", who, m.IsObsolete(c.ID), m.Reclaims(c), needs)
		}
	}
	old := enrolled(t, m, "a", 1)
	m.ReclaimComplete(old, false)
	m = afterGraceRecovery(t, m, 20, 0)
	check("the old id", m.Client(old.ID), true, false)
	check("a new client", enrolled(t, m, "b", 1), false, false)
	c := enrolled(t, m, "a", 1)
	check("the new id", c, false, true)
	m = failOver(t, m)
	c = m.Client(c.ID)
	check("the new id after a failover", c, false, true)
	m.ReclaimComplete(c, false)
	check("the new id after RECLAIM_COMPLETE", c, false, false)
	if m.IsObsolete(old.ID) || MayNeedGrace(vfs.ClientRecord{}, 20) {
		t.Error("an unknown id is obsolete, or an unreadable record needs a grace period")
	}
}

// TestGraceRefusesObsoleteClients checks that after a recovery, the ids, sessions and stateids of earlier
// clients are refused, and that the end of the grace period drops only those clients.
func TestGraceRefusesObsoleteClients(t *testing.T) {
	m := enrolManager()
	v40, v41 := enrolled(t, m, "a", 0), enrolled(t, m, "b", 1)
	enrolled(t, m, "returns", 1)
	sid, s := enrolledOpen(t, m, v40, "o", theFile, proto.ShareAccessRead), m.Sessions(v41)[0]
	m = afterGraceRecovery(t, m, 20, 0)
	returned := enrolled(t, m, "returns", 1)
	created, _ := m.CreateSession(0, CreateSessionArgs{ClientID: v41.ID, Sequence: 2, Fore: asks})
	if created.Status != proto.ErrStaleClientid || m.Session(&s.ID) != nil {
		t.Errorf("CREATE_SESSION returns %v, or the old session is found", created.Status)
	}
	if _, st := m.Client40(v40.ID, 0); st != proto.ErrStaleClientid {
		t.Errorf("RENEW returns %v", st)
	}
	if _, _, st := m.ConfirmClientID(0, v40.ID, 77, Principal{}); st != proto.ErrStaleClientid {
		t.Errorf("SETCLIENTID_CONFIRM returns %v", st)
	}
	if _, st := m.Holder40(sid, 0); st != proto.ErrStaleStateid {
		t.Errorf("a stateid returns %v", st)
	}
	gone := m.ExpireObsolete()
	if len(gone) != 2 || m.Client(v40.ID) != nil || m.Client(v41.ID) != nil || m.Client(returned.ID) == nil {
		t.Errorf("the end of the grace period drops %+v", gone)
	}
}

// TestGraceAfterFailover checks that an NFSv4.1 client may reclaim only after a failover, and then until
// RECLAIM_COMPLETE, however late that is.
func TestGraceAfterFailover(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	if m.MayReclaim(c, 0) {
		t.Error("the client may reclaim without a failover")
	}
	m = failOver(t, m)
	c = m.Client(c.ID)
	if !m.MayReclaim(c, 50*second) {
		t.Error("the client may not reclaim after a failover")
	}
	m.ReclaimComplete(c, false)
	if m.MayReclaim(c, 0) {
		t.Error("the client may reclaim after RECLAIM_COMPLETE")
	}
}

// TestGraceCompletesOnce repeats RECLAIM_COMPLETE. A repetition must fail, unless it may be a retry or
// the first request has not been stored.
func TestGraceCompletesOnce(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	storeClientRecord(m, c)
	for i, k := range []struct {
		again, store, changed bool
		want                  proto.Status
	}{
		{false, false, true, proto.OK},
		{false, true, true, proto.OK},
		{true, false, false, proto.OK},
		{false, false, false, proto.ErrCompleteAlready},
	} {
		st := m.ReclaimComplete(c, k.again)
		if _, changed := m.Record(c.ID); st != k.want || changed != k.changed {
			t.Errorf("request %d returns %v, and the record has changed: %v", i, st, changed)
		}
		if k.store {
			storeClientRecord(m, c)
		}
	}
}
