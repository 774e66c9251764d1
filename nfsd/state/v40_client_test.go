package state

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestSetClientIDOfAnotherPrincipal asks for the name of a confirmed client. The name must be refused
// while that client has a lease and may have state (RFC 7530 §16.33.5).
func TestSetClientIDOfAnotherPrincipal(t *testing.T) {
	for name, k := range map[string]struct {
		open, takenOver bool
		now             cluster.Time
		want            proto.Status
	}{
		"no state":              {false, false, 0, proto.OK},
		"an open":               {true, false, 10 * second, proto.ErrClidInuse},
		"an open, but no lease": {true, false, 11 * second, proto.OK},
		"unknown state":         {false, true, 0, proto.ErrClidInuse},
	} {
		m := enrolManager()
		c := client40(t, m, "a")
		callback := m.Callback40(c)
		if k.open {
			enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessRead)
		}
		if k.takenOver {
			m = failOver(t, m)
		}
		id, using, gone, st := m.SetClientID(k.now, &SetClientIDArgs{ID: []byte("a"), Verifier: 1, Principal: bob})
		refused := using == callback && len(gone) == 0 && m.Client(c.ID) != nil
		replaced := id != c.ID && len(gone) == 1 && m.Client(c.ID) == nil
		if st != k.want || refused != (st != proto.OK) || replaced != (st == proto.OK) {
			t.Errorf("the client has %s: got %v, %+v and %+v", name, st, using, gone)
		}
	}
}

// TestSetClientIDNeedsRoom fills the table with unconfirmed clients. A repeated request must replace its
// own record, and a new client must wait until a lease has ended.
func TestSetClientIDNeedsRoom(t *testing.T) {
	m := newManager()
	for _, k := range []struct {
		name string
		now  cluster.Time
		gone int
		want proto.Status
	}{
		{"a", 0, 0, proto.OK},
		{"b", 0, 0, proto.OK},
		{"c", 0, 0, proto.OK},
		{"c", second, 0, proto.OK},
		{"d", 10 * second, 0, proto.ErrDelay},
		{"d", 11 * second, 2, proto.OK},
	} {
		if _, _, gone, st := m.SetClientID(k.now, &SetClientIDArgs{ID: []byte(k.name)}); st != k.want || len(gone) != k.gone {
			t.Errorf("%+v: got %v and %+v", k, st, gone)
		}
	}
}

// TestConfirmClientIDAfterReboot confirms the new id of a client that has rebooted. Only the right verifier and
// principal may drop the old incarnation, and Confirming must predict that (RFC 7530 §16.34.5).
func TestConfirmClientIDAfterReboot(t *testing.T) {
	m := enrolManager()
	old, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Verifier: 41, Principal: alice})
	id, _, _, _ := m.SetClientID(0, &SetClientIDArgs{ID: []byte("a"), Verifier: 42, Principal: alice, Confirm: 8})
	first, _, _, _ := m.SetClientID(0, &SetClientIDArgs{ID: []byte("b"), Principal: alice, Confirm: 8})
	v41, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Minor: 1, Principal: alice})
	if _, st := m.Client40(id, 0); st != proto.ErrStaleClientid {
		t.Errorf("RENEW of an unconfirmed id returns %v", st)
	}
	for _, k := range []struct {
		name        string
		id, confirm uint64
		principal   Principal
		want        proto.Status
		drops       uint64
	}{
		{"an unknown id", 1, 8, alice, proto.ErrStaleClientid, 0},
		{"an id of NFSv4.1", v41.ClientID, 8, alice, proto.ErrStaleClientid, 0},
		{"another verifier", id, 9, alice, proto.ErrStaleClientid, 0},
		{"another principal", id, 8, bob, proto.ErrClidInuse, 0},
		{"a first incarnation", first, 8, alice, proto.OK, 0},
		{"the new incarnation", id, 8, alice, proto.OK, old.ID},
		{"a retry", id, 8, alice, proto.OK, 0},
	} {
		predicted := m.Confirming(k.id, k.confirm, k.principal)
		_, gone, st := m.ConfirmClientID(0, k.id, k.confirm, k.principal)
		if st != k.want || predicted != k.drops || (len(gone) == 1) != (k.drops != 0) {
			t.Errorf("%s: got %v and %+v, after the prediction %#x", k.name, st, gone, predicted)
		}
	}
}

// TestConfirmClientIDUpdatesCallback gives a confirmed client a new callback address. The address must take
// effect, and be stored, only with its own confirmation.
func TestConfirmClientIDUpdatesCallback(t *testing.T) {
	m := enrolManager()
	c := client40(t, m, "a")
	storeClientRecord(m, c)
	before, after := m.Callback40(c), Callback{6, "tcp6", "::1.3.5", 10}
	m.SetClientID(0, &SetClientIDArgs{ID: []byte("a"), Verifier: 1, Confirm: 8, Callback: after})
	for i, k := range []struct {
		confirm  uint64
		want     proto.Status
		callback Callback
		changed  bool
	}{
		{9, proto.ErrStaleClientid, before, false},
		{7, proto.OK, before, false},
		{8, proto.OK, after, true},
		{8, proto.OK, after, false},
		{7, proto.ErrStaleClientid, after, false},
	} {
		got, _, st := m.ConfirmClientID(5*second, c.ID, k.confirm, Principal{})
		changed := storeClientRecord(m, c)
		if st != k.want || st == proto.OK && got != k.callback || m.Callback40(c) != k.callback || changed != k.changed {
			t.Errorf("request %d: got %v and %+v, and the record has changed: %v", i, st, got, changed)
		}
	}
	if gone := m.ExpireClient(c.ID, 11*second); len(gone) != 1 {
		t.Error("a repeated confirmation has renewed the lease")
	}
}

// TestClient40TellsExpiredFromStale presents ids and stateids that belong to no NFSv4.0 client. Only those that this
// identity may have issued to a client that is gone must yield EXPIRED.
func TestClient40TellsExpiredFromStale(t *testing.T) {
	m := enrolManager()
	v41 := enrolled(t, m, "a", 1)
	v41.seq = 0 // it has wrapped around
	evicted := enrolled(t, m, "b", 0)
	m.Evict(evicted.ID)
	for id, want := range map[uint64]proto.Status{
		v41.ID:                         proto.ErrStaleClientid,
		evicted.ID:                     proto.ErrExpired,
		evicted.ID + 1:                 proto.ErrStaleClientid,
		cluster.MakeClientID(1, 2, 99): proto.ErrExpired,
		cluster.MakeClientID(1, 2, 0):  proto.ErrStaleClientid,
		cluster.MakeClientID(1, 4, 1):  proto.ErrStaleClientid,
		cluster.MakeClientID(0, 3, 1):  proto.ErrStaleClientid,
	} {
		if c, st := m.Client40(id, 0); c != nil || st != want {
			t.Errorf("the id %#x: got %v, want %v", id, st, want)
		}
	}
	inSlot := func(slot uint16) Stateid { return Stateid{Other: vfs.StateID{byte(KindOpen) << 4, 0, byte(slot)}} }
	for sid, want := range map[Stateid]proto.Status{
		inSlot(v41.Slot):         proto.ErrBadStateid,
		inSlot(evicted.Slot):     proto.ErrExpired,
		inSlot(evicted.Slot + 1): proto.ErrBadStateid,
		Bypass:                   proto.ErrBadStateid,
	} {
		if c, st := m.Holder40(sid, 0); c != nil || st != want {
			t.Errorf("the stateid %x: got %v, want %v", sid.Other, st, want)
		}
	}
	m.nextSlot = math.MaxUint16 // the slot that the bits of Bypass spell
	if _, st := m.Holder40(Bypass, 0); st != proto.ErrBadStateid {
		t.Errorf("after all slots have been used, a special stateid yields %v", st)
	}
	if m.Callback40(v41) != (Callback{}) {
		t.Error("an NFSv4.1 client has a callback address")
	}
}

// TestExtendV40RefusesDamage decodes damaged extensions, and a sound one for a client of a later minor version.
func TestExtendV40RefusesDamage(t *testing.T) {
	sound := func() []byte { return newV40(7, Callback{5, "tcp", "127.0.0.1.3.4", 9}).AppendRecord(nil) }
	newer := sound()
	newer[3]++
	for name, k := range map[string]struct {
		minor uint32
		bytes []byte
	}{
		"NFSv4.1":       {1, sound()},
		"a new version": {0, newer},
		"too short":     {0, sound()[:12]},
		"too long":      {0, append(sound(), 0, 0, 0, 0)},
	} {
		if _, err := ExtendV40(&Client{Minor: k.minor}, k.bytes); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
