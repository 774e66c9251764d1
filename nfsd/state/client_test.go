package state

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// enrolManager returns a Manager that has room for many clients, and can take over those of NFSv4.0.
func enrolManager() *Manager {
	cfg := newManager().cfg
	cfg.MaxClients, cfg.MaxHoldings, cfg.MaxDelegations, cfg.Extend = 10, 20, 5, ExtendV40
	return New(cfg)
}

// enrolWith confirms a client at time 0 with the operations of its minor version. It also returns
// the incarnation that the confirmation has dropped, if any.
func enrolWith(t *testing.T, m *Manager, a ExchangeArgs) (*Client, []Gone) {
	t.Helper()
	if a.Minor == 0 {
		set := &SetClientIDArgs{ID: a.Owner, Verifier: a.Verifier, Principal: a.Principal, Peer: a.Peer, Confirm: 77}
		id, _, _, _ := m.SetClientID(0, set)
		_, gone, st := m.ConfirmClientID(0, id, 77, a.Principal)
		if st != proto.OK {
			t.Fatal(st)
		}
		return m.Client(id), gone
	}
	x, _, _ := m.ExchangeID(0, a)
	r, gone := m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks, Principal: a.Principal})
	if r.Status != proto.OK {
		t.Fatal(r.Status)
	}
	return m.Client(x.ClientID), gone
}

// enrolled confirms a client with the verifier 41.
func enrolled(t *testing.T, m *Manager, owner string, minor uint32) *Client {
	t.Helper()
	c, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte(owner), Verifier: 41, Minor: minor, Peer: "192.0.2.1"})
	return c
}

// enrolledOpen opens f for a client's open-owner.
func enrolledOpen(t *testing.T, m *Manager, c *Client, owner string, f vfs.File, access uint32) Stateid {
	t.Helper()
	sid, st := open(m, c, owner, f, access, 0)
	if st != proto.OK {
		t.Fatal(st)
	}
	return sid
}

// enrolledLock takes a read lock through an open.
func enrolledLock(t *testing.T, m *Manager, c *Client, through Stateid, f vfs.File) (*Lock, Stateid) {
	t.Helper()
	l, st := m.LockOpen(c, &LockArgs{Open: through, File: f, Owner: []byte("p"), Digest: vfs.LockOwner{1}})
	if st != proto.OK {
		t.Fatal(st)
	}
	sid, st := m.Locked(l, 0, 9)
	if st != proto.OK {
		t.Fatal(st)
	}
	return l, sid
}

// enrolledSealed grants a client a sealed delegation of f.
func enrolledSealed(t *testing.T, m *Manager, c *Client, f vfs.File) *Delegation {
	t.Helper()
	d := m.OfferSealed(c, f, vfs.File{}, new(vfs.Attr), vfs.SealID{Volume: f.Volume, Index: 5}, 0, nil)
	if d == nil || !m.Grant(d) {
		t.Fatal("no delegation")
	}
	return d
}

// enrolledRecord returns the present record of a client.
func enrolledRecord(c *Client) vfs.ClientRecord {
	return vfs.ClientRecord{ID: c.ID, Record: c.encode(nil)}
}

// storeClientRecord notes that a client's record has been stored, and reports whether the record had changed.
func storeClientRecord(m *Manager, c *Client) bool {
	r, changed := m.Record(c.ID)
	if changed {
		m.Recorded(r)
	}
	return changed
}

func endClientSessions(m *Manager, c *Client) {
	for _, s := range m.Sessions(c) {
		m.DestroySession(&s.ID)
	}
}

// TestClientLeaseEnds renews the lease of a client that has a file open. A conflict must drop the client
// only after the lease, and silence alone only after the courtesy time too.
func TestClientLeaseEnds(t *testing.T) {
	const renewed = 5 * second
	for name, k := range map[string]struct {
		lasts  cluster.Time
		expire func(*Manager, *Client, cluster.Time) []Gone
	}{
		"ExpireClient":  {10 * second, func(m *Manager, c *Client, now cluster.Time) []Gone { return m.ExpireClient(c.ID, now) }},
		"ExpireHolders": {10 * second, func(m *Manager, _ *Client, now cluster.Time) []Gone { return m.ExpireHolders(theFile, now) }},
		"Expire":        {110 * second, func(m *Manager, _ *Client, now cluster.Time) []Gone { return m.Expire(now) }},
	} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessRead)
		c.Renew(renewed)
		if gone := k.expire(m, c, renewed+k.lasts); gone != nil {
			t.Errorf("%s drops the client early: %+v", name, gone)
		}
		if gone := k.expire(m, c, renewed+k.lasts+1); len(gone) != 1 || gone[0].Client != c.ID {
			t.Errorf("%s does not drop the client: %+v", name, gone)
		}
		if gone := k.expire(m, c, renewed+k.lasts+1); gone != nil {
			t.Errorf("%s drops the client twice: %+v", name, gone)
		}
	}
}

// TestClientLeaseStarts checks that each step of obtaining an id starts a whole lease, and so does a failover.
func TestClientLeaseStarts(t *testing.T) {
	const now = 7 * second
	exchange := ExchangeArgs{Owner: []byte("a"), Verifier: 41, Minor: 1}
	set := &SetClientIDArgs{ID: []byte("a"), Confirm: 9}
	for name, start := range map[string]func(*Manager){
		"EXCHANGE_ID": func(m *Manager) { m.ExchangeID(now, exchange) },
		"a repeated EXCHANGE_ID": func(m *Manager) {
			enrolWith(t, m, exchange)
			m.ExchangeID(now, exchange)
		},
		"CREATE_SESSION": func(m *Manager) {
			x, _, _ := m.ExchangeID(0, exchange)
			m.CreateSession(now, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks})
		},
		"SETCLIENTID": func(m *Manager) { m.SetClientID(now, set) },
		"SETCLIENTID_CONFIRM": func(m *Manager) {
			id, _, _, _ := m.SetClientID(0, set)
			m.ConfirmClientID(now, id, set.Confirm, Principal{})
		},
		"RENEW": func(m *Manager) { m.Client40(enrolled(t, m, "a", 0).ID, now) },
		"an NFSv4.0 stateid": func(m *Manager) {
			m.Holder40(enrolledOpen(t, m, enrolled(t, m, "a", 0), "o", theFile, proto.ShareAccessRead), now)
		},
		"a failover": func(m *Manager) {
			c, _ := enrolWith(t, enrolManager(), exchange)
			if err := m.Load(now, []vfs.ClientRecord{enrolledRecord(c)}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		m := enrolManager()
		start(m)
		id := cluster.MakeClientID(1, 3, 1)
		early := m.ExpireClient(id, now+10*second)
		late := m.ExpireClient(id, now+10*second+1)
		if len(early) != 0 || len(late) != 1 {
			t.Errorf("after %s, the lease ends with %+v, and is followed by %+v", name, early, late)
		}
	}
}

// TestClientGoneListsItsState evicts a client that has every kind of state. The caller must be told all
// that it has to release, and the Manager must keep nothing.
func TestClientGoneListsItsState(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	s := m.Sessions(c)[0]
	opened := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessRead)
	_, locked := enrolledLock(t, m, c, opened, theFile)
	delegate(m, c, another, 0)
	delegate(m, c, vfs.File{Volume: 2, Ino: 7}, 0)
	m.DropVolume(2) // revokes that delegation, whose file is then closed
	enrolledSealed(t, m, c, vfs.File{Volume: 3, Ino: 8})
	if clients, sessions, opens := m.Counts(); clients != 1 || sessions != 1 || opens != 1 || m.slots[otherSlot(opened.Other)] != c {
		t.Errorf("there are %d clients, %d sessions and %d opens", clients, sessions, opens)
	}
	if gone := m.Evict(0); gone != nil {
		t.Errorf("the id 0 is that of %+v", gone)
	}
	want := []Gone{{
		Client: c.ID, Record: c.ID, Owner: "a", Peer: "192.0.2.1", Verifier: c.Verifier, Files: []vfs.File{theFile, another}, Sessions: []SessionID{s.ID},
	}}
	if gone := m.Evict(c.ID); !reflect.DeepEqual(gone, want) {
		t.Errorf("got %+v, want %+v", gone, want)
	}
	if m.Client(c.ID) != nil || m.slots[otherSlot(opened.Other)] != nil || m.Session(&s.ID) != nil || len(m.Sessions(c)) != 0 {
		t.Error("the client or its session is left")
	}
	if m.Has(theFile) || m.Delegated() || m.table.get(locked.Other) != nil || m.HasOpen(c, []byte("o"), theFile) {
		t.Error("state is left")
	}
	if gone := m.Evict(c.ID); gone != nil {
		t.Errorf("the client is evicted twice: %+v", gone)
	}
}

// TestClientReleaseIsNeeded checks that the file system is asked to release a client only if it may have records of the client.
func TestClientReleaseIsNeeded(t *testing.T) {
	for name, k := range map[string]struct {
		act  func(*Manager, *Client) *Manager
		want bool
	}{
		"has done nothing": {func(m *Manager, _ *Client) *Manager { return m }, false},
		"was taken over":   {func(m *Manager, _ *Client) *Manager { return failOver(t, m) }, true},
		"has a delegation": {func(m *Manager, c *Client) *Manager {
			delegate(m, c, theFile, 0)
			return m
		}, true},
	} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		gone := k.act(m, c).Evict(c.ID)
		if released := gone[0].Client == c.ID; released != k.want {
			t.Errorf("for a client that %s, got %+v", name, gone)
		}
	}
}

// TestClientIsBusyWithUsedState takes over a client and restores its state. DESTROY_CLIENTID must be
// refused only if the client has used that state since, and the state is still in force.
func TestClientIsBusyWithUsedState(t *testing.T) {
	for name, k := range map[string]struct {
		act  func(m *Manager, c *Client, lock, delegation Stateid)
		want proto.Status
	}{
		"nothing":        {func(*Manager, *Client, Stateid, Stateid) {}, proto.OK},
		"its lock":       {func(m *Manager, c *Client, lock, _ Stateid) { m.Test(c, lock) }, proto.ErrClientidBusy},
		"its delegation": {func(m *Manager, c *Client, _, delegation Stateid) { m.Test(c, delegation) }, proto.ErrClientidBusy},
		"a delegation that is then revoked": {func(m *Manager, c *Client, _, delegation Stateid) {
			m.Test(c, delegation)
			m.DropVolume(1)
		}, proto.OK},
	} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		opened := enrolledOpen(t, m, c, "o", another, proto.ShareAccessRead)
		l, locked := enrolledLock(t, m, c, opened, another)
		l.recorded = false
		d := offerWrite(m, c, 1)
		endClientSessions(m, c)
		m = failOver(t, m)
		c = m.Client(c.ID)
		m.Learn(c, &Lesson{File: another, States: []vfs.State{*l.Record()}}, Stateid{})
		m.Adopt(c, theFile, new(d.Record()))
		k.act(m, c, locked, d.Stateid())
		if _, st := m.DestroyClientid(c.ID); st != k.want {
			t.Errorf("after the client has used %s, got %v, want %v", name, st, k.want)
		}
	}
}

// TestClientSlotsRotate checks that a new client gets neither the slot 0, nor a slot in use, nor one that has just become free.
func TestClientSlotsRotate(t *testing.T) {
	m := enrolManager()
	stored := []vfs.ClientRecord{
		enrolledRecord(&Client{ID: 1, Slot: math.MaxUint16, Minor: 1, Owner: "last"}),
		enrolledRecord(&Client{ID: 2, Slot: 1, Minor: 1, Owner: "first"}),
		enrolledRecord(&Client{ID: 3, Slot: 5, Minor: 1, Owner: "fifth"}),
	}
	if err := m.Load(0, stored); err != nil {
		t.Fatal(err)
	}
	for _, want := range []uint16{2, 3, 4, 6} {
		c := enrolled(t, m, "a", 1)
		if c.Slot != want {
			t.Errorf("got the slot %d, want %d", c.Slot, want)
		}
		m.Evict(c.ID)
	}
	loaded := m.LoadedClients()
	slices.Sort(loaded)
	fresh := enrolled(t, m, "new", 1)
	if !slices.Equal(loaded, []uint64{1, 2, 3}) || len(m.LoadedClients()) != 3 || fresh.Loaded() {
		t.Errorf("the clients that were taken over are %v, and then %v", loaded, m.LoadedClients())
	}
	m.Evict(1)
	if c := enrolled(t, failOver(t, m), "later", 1); c.Slot != fresh.Slot+1 {
		t.Errorf("after a failover, the slot %d follows %d", c.Slot, fresh.Slot)
	}
}

// TestClientNameOutlastsOneRecord gives a name a confirmed and an unconfirmed record, and evicts one of
// them. The next EXCHANGE_ID must still find or replace the other.
func TestClientNameOutlastsOneRecord(t *testing.T) {
	for _, evictConfirmed := range []bool{false, true} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		rebooted, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Verifier: 42, Minor: 1})
		if evictConfirmed {
			m.Evict(c.ID)
		} else {
			m.Evict(rebooted.ClientID)
		}
		if names := len(m.confirmed) + len(m.unconfirmed); names != 1 {
			t.Errorf("%d records have the name", names)
		}
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Verifier: 41, Minor: 1})
		if clients, _, _ := m.Counts(); clients != 1 || x.Confirmed == evictConfirmed {
			t.Errorf("evicting the confirmed record is %v: got %+v and %d clients", evictConfirmed, x, clients)
		}
	}
}

// TestClientDelegatingOnlyGrows stores that a client may have delegations, in both orders. A later note of
// read delegations must not cancel that of write delegations.
func TestClientDelegatingOnlyGrows(t *testing.T) {
	c := enrolled(t, enrolManager(), "a", 1)
	if c.Delegating(false) || c.Revoked() {
		t.Error("a new client may have delegations")
	}
	for i, k := range []struct{ write, want bool }{{false, false}, {true, true}, {false, true}} {
		c.DelegatingRecorded(k.write)
		if !c.Delegating(false) || c.Delegating(true) != k.want {
			t.Errorf("after step %d, reading is %v and writing is %v", i, c.Delegating(false), c.Delegating(true))
		}
	}
}

// TestClientLockNames checks the names of lock-owners' clients, which are stored with their locks.
func TestClientLockNames(t *testing.T) {
	m := enrolManager()
	for minor, want := range []string{"NFSv4.0\x00a", "a"} {
		if got := enrolled(t, m, "a", uint32(minor)).LockName(); got != want {
			t.Errorf("minor version %d: got %q, want %q", minor, got, want)
		}
	}
}

// TestClientCountIsCapped checks that a Manager admits no more clients than stateids have slots.
func TestClientCountIsCapped(t *testing.T) {
	for asked, want := range map[int]int{3: 3, 1 << 20: math.MaxUint16} {
		if got := New(Config{MaxClients: asked}).cfg.MaxClients; got != want {
			t.Errorf("asked for %d, got %d", asked, got)
		}
	}
}

// TestPeerOfClientName checks that a name yields an address only in the name space of its client's minor version.
func TestPeerOfClientName(t *testing.T) {
	m := enrolManager()
	enrolled(t, m, "a", 1)
	for v40, want := range map[bool]string{false: "192.0.2.1", true: ""} {
		if got := m.PeerOf("a", v40); got != want {
			t.Errorf("NFSv4.0: %t; got %q, want %q", v40, got, want)
		}
	}
}

// TestLongestExcuseHolds excuses a client several times. The excuse that ends last must hold until its end.
func TestLongestExcuseHolds(t *testing.T) {
	var c Client
	for _, until := range []cluster.Time{10, 20, 15} {
		c.Excuse(until)
	}
	for now, want := range map[cluster.Time]bool{19: true, 20: false} {
		if got := c.isExcused(now); got != want {
			t.Errorf("at %d: got %t", now, got)
		}
	}
}

// TestNoTimeToReconnectWithoutOutage checks that a client gets only its lease if there has been neither a takeover nor an outage.
func TestNoTimeToReconnectWithoutOutage(t *testing.T) {
	m := enrolManager()
	m.cfg.Reconnect = 90 * second
	c := enrolled(t, m, "a", 1)
	if m.ExpireClient(c.ID, m.cfg.Lease+1) == nil {
		t.Error("the client outlasts its lease")
	}
}

// TestHoldsIsPerClient checks that a client holds a file by its own open or delegation, and not by another client's.
func TestHoldsIsPerClient(t *testing.T) {
	m, a, b := delegationHolders(t)
	mustOpen(t, m, a, proto.ShareAccessRead, 0)
	grantDelegation(t, m, a, another, proto.ShareAccessRead)
	for _, f := range []vfs.File{theFile, another} {
		if !m.Holds(a, f) || m.Holds(b, f) {
			t.Errorf("%+v is held by its client: %t, and by another client: %t", f, m.Holds(a, f), m.Holds(b, f))
		}
	}
}
