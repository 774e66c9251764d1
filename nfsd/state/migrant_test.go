package state

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

func migrantOf(r vfs.ClientRecord) uint64 {
	id, _ := MigrantOf(r)
	return id
}

// recordOf returns the record of a client that a new Manager has confirmed.
func recordOf(t *testing.T, a ExchangeArgs) vfs.ClientRecord {
	t.Helper()
	m := newManager()
	x, _, st := m.ExchangeID(0, a)
	if st != proto.OK {
		t.Fatal(st)
	}
	m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks, Back: asks, Principal: a.Principal})
	r, _ := m.Record(x.ClientID)
	record := vfs.ClientRecord{ID: r.ID, Record: r.Bytes}
	if live, stored := m.Client(r.ID).Migrant(), migrantOf(record); live != stored {
		t.Errorf("%+v has the migrant %x, but its record has %x", a, live, stored)
	}
	return record
}

// TestMigrantIsOneIncarnation checks that only the same name, verifier and principal lead to a
// client's state. The address does not matter, because pools can be on different networks.
func TestMigrantIsOneIncarnation(t *testing.T) {
	base := ExchangeArgs{Owner: []byte("host"), Verifier: 1, Minor: 2}
	want := migrantOf(recordOf(t, base))
	for name, change := range map[string]func(*ExchangeArgs){
		"address":   func(a *ExchangeArgs) { a.Peer = "192.0.2.1" },
		"name":      func(a *ExchangeArgs) { a.Owner = []byte("other") },
		"verifier":  func(a *ExchangeArgs) { a.Verifier++ },
		"principal": func(a *ExchangeArgs) { a.Principal.UID++ },
		"machine":   func(a *ExchangeArgs) { a.Protect, a.Machine = true, NewMachineCred("nfs/host") },
	} {
		a := base
		change(&a)
		if got := migrantOf(recordOf(t, a)); got == 0 || (got == want) != (name == "address") {
			t.Errorf("with another %s, the migrant %x becomes %x", name, want, got)
		}
	}
}

// TestGoldenMigrants compares the migrant of a client, which volumes store, and the record of a
// client with TLS, which has none.
func TestGoldenMigrants(t *testing.T) {
	a := ExchangeArgs{Owner: []byte("host"), Verifier: 1, Minor: 2}
	migrant := migrantOf(recordOf(t, a))
	a.Transport = TransportTLS
	withTLS := &Client{Slot: 1, Minor: a.Minor, Owner: "host", Verifier: a.Verifier}
	withTLS.transport.Store(uint32(a.Transport))
	stored := vfs.ClientRecord{Record: withTLS.encode(nil)}
	got := fmt.Sprintf("%x\n%x\n", migrant, stored.Record)
	want, err := os.ReadFile("../../testdata/golden/v7/client-migrant.txt")
	if err != nil || got != string(want) {
		t.Errorf("the format has changed (%v):\n%s", err, got)
	}
	if owner, _ := Describe(stored); owner != "host" || migrantOf(recordOf(t, a)) != 0 {
		t.Error("a client with TLS has an unreadable record, or a migrant")
	}
}

// TestClaimsFollowOwners checks that a request claims all states that are tied to its owner, and none
// of another mount.
func TestClaimsFollowOwners(t *testing.T) {
	m := newManager()
	first, second := &Client{ID: 1, Slot: 1}, &Client{ID: 2, Slot: 1}
	c := &Client{ID: 3, migrant: vfs.MigrantID(1)}
	c.NoteFormerIDs([]uint64{first.ID, second.ID})
	var states []vfs.State
	add := func(former *Client, kind Kind, owner string, s vfs.State) vfs.StateID {
		s.Client = c.migrant
		s.Other = m.NewOther(former, kind, proto.ShareAccessRead, []byte(owner), vfs.File{}, []byte{byte(len(states))})
		states = append(states, s)
		return s.Other
	}
	open := func(former *Client, owner, recorded string) vfs.StateID {
		return add(former, KindOpen, owner, vfs.State{Kind: vfs.StateOpen, Owner: []byte(recorded)})
	}
	lock := func(former *Client, parent vfs.StateID, owner string) vfs.StateID {
		return add(former, KindLock, owner, vfs.State{Kind: vfs.StateLock, Owner: append(parent[:], owner...), Digest: vfs.LockOwner{owner[0]}})
	}
	a, unnamed, b := open(first, "a", "a"), open(second, "a", ""), open(second, "b", "b")
	tied := []vfs.StateID{a, unnamed, b, lock(first, a, "p"), lock(second, b, "p")}
	apart := open(first, "x", "")
	for owner, want := range map[string][]vfs.StateID{"a": tied, "b": tied, "x": {apart, lock(first, apart, "y")}, "new": nil} {
		check := func(sid Stateid, owner []byte) {
			got := m.Claims(c, states, sid, owner)
			lacks := func(id vfs.StateID) bool { return !slices.Contains(got, id) }
			if len(got) != len(want) || slices.ContainsFunc(want, lacks) {
				t.Errorf("the stateid %x or the owner %q claims %x, want %x", sid.Other, owner, got, want)
			}
		}
		check(Stateid{}, []byte(owner))
		for _, id := range want {
			check(Stateid{Other: id}, nil)
		}
	}
}

// TestMoveAwaitsUntestedDelegations checks that after a failover, a client that may have delegations
// delays a move while its lease lasts, although none of them has been restored.
func TestMoveAwaitsUntestedDelegations(t *testing.T) {
	m := newManager()
	holder := &Client{ID: 1, Slot: 1, Minor: 2, delegating: recordReads}
	if err := m.Load(0, []vfs.ClientRecord{{ID: holder.ID, Record: holder.encode(nil)}}); err != nil {
		t.Fatal(err)
	}
	if during, after := m.RecallVolume(1, 0), m.RecallVolume(1, m.cfg.Lease+1); during != 1 || after != 0 {
		t.Errorf("%d delegations are outstanding during the lease, and %d after it", during, after)
	}
}

// TestMigrantNeedsSessionsWithoutTLS checks which clients have a migrant, and which are known to follow a volume.
func TestMigrantNeedsSessionsWithoutTLS(t *testing.T) {
	for _, k := range []struct {
		minor            uint32
		transport        Transport
		migrant, follows bool
	}{
		{1, TransportPlain, true, true},
		{1, TransportUnknown, true, false},
		{1, TransportTLS, false, false},
		{0, TransportPlain, false, false},
	} {
		c := &Client{Slot: 1, Minor: k.minor}
		c.transport.Store(uint32(k.transport))
		if id, follows := MigrantOf(enrolledRecord(c)); (id != 0) != k.migrant || follows != k.follows {
			t.Errorf("%+v: got %#x and %v", k, id, follows)
		}
	}
	if id, follows := MigrantOf(vfs.ClientRecord{}); id != 0 || follows {
		t.Errorf("an unreadable record yields %#x and %v", id, follows)
	}
	migrantAs := func(p Principal) uint64 { return migrantOf(enrolledRecord(&Client{Slot: 1, Minor: 1, Principal: p})) }
	if migrantAs(Principal{Flavor: 1}) == migrantAs(Principal{Flavor: 6}) {
		t.Error("two flavors share a migrant")
	}
}

// TestMigrantFormerIDsAreBounded notes each of many ids twice. The first ones must be kept, once each.
func TestMigrantFormerIDsAreBounded(t *testing.T) {
	var c Client
	for id := range uint64(maxFormer + 1) {
		c.NoteFormerIDs([]uint64{id, id})
	}
	if ids := c.FormerIDs(); len(ids) != maxFormer || ids[maxFormer-1] != maxFormer-1 {
		t.Errorf("got %v", ids)
	}
}

// migratedClient returns a client that has followed a volume, and a source of the stateids that its
// open-owners were given for reading theFile in the former pool.
func migratedClient(t *testing.T) (m *Manager, c *Client, issued func(owner, salt string) Stateid) {
	t.Helper()
	m = enrolManager()
	c = enrolled(t, m, "a", 1)
	former := &Client{ID: 9, Slot: 5}
	c.NoteFormerIDs([]uint64{8, former.ID})
	return m, c, func(owner, salt string) Stateid {
		return Stateid{1, m.NewOther(former, KindOpen, proto.ShareAccessRead, []byte(owner), theFile, []byte(salt))}
	}
}

// TestMigrantStateidsAreRecognized checks that a stateid with another slot may be unrestored state only of a client
// that has followed a volume, and is genuine only for its own file.
func TestMigrantStateidsAreRecognized(t *testing.T) {
	m, c, issued := migratedClient(t)
	sid := issued("o", "")
	if m.Test(c, sid) != proto.OK || !m.Genuine(c, sid, theFile) || m.Genuine(c, sid, another) {
		t.Error("the stateid is refused, or is accepted for another file")
	}
	if st := m.Test(c, Stateid{1, vfs.StateID{sid.Other[0]}}); st != proto.ErrBadStateid {
		t.Errorf("the slot 0 yields %v", st)
	}
	stayed := enrolled(t, m, "b", 1)
	m = failOver(t, m)
	if st := m.Test(m.Client(stayed.ID), sid); st != proto.ErrBadStateid {
		t.Errorf("for a client that has followed no volume, got %v", st)
	}
}

// TestMigrantOpensJoinTheirOwners restores stateids of the former pool. Each owner must have one open of the
// file, whether it first uses an old stateid or opens the file again.
func TestMigrantOpensJoinTheirOwners(t *testing.T) {
	m, c, issued := migratedClient(t)
	enrolledOpen(t, m, c, "reopens", theFile, proto.ShareAccessRead)
	for _, k := range []struct {
		owner, salt string
		opens       int
	}{{"reopens", "", 0}, {"o", "", 1}, {"o", "later", 0}, {"", "", 1}} {
		if got := m.Learn(c, &Lesson{File: theFile}, issued(k.owner, k.salt)); got != k.opens {
			t.Errorf("%+v: got %d new opens", k, got)
		}
	}
	for range 2 {
		if !m.HasOpen(c, []byte("o"), theFile) || m.HasOpen(c, []byte("x"), theFile) {
			t.Error("the wrong owner has the file open")
		}
	}
	o := c.opens[openKey{ownerHashIn(issued("o", "").Other), theFile}]
	if o.owner != "o" || !o.named {
		t.Errorf("the open has the owner %q", o.owner)
	}
	o.owner = "another with the same hash"
	if m.HasOpen(c, []byte("o"), theFile) {
		t.Error("two owners share an open")
	}
}

// TestMigrantLockOwnerKeepsItsDigest looks for a lock-owner among records. Only a lock state of that owner
// counts, under the client's id or its migrant.
func TestMigrantLockOwnerKeepsItsDigest(t *testing.T) {
	c := enrolled(t, enrolManager(), "a", 1)
	const parent = "123456789012"
	for _, k := range []struct {
		client          uint64
		kind            vfs.StateKind
		recorded, owner string
		want            bool
	}{
		{c.ID, vfs.StateLock, parent + "p", "p", true},
		{c.Migrant(), vfs.StateLock, parent + "p", "p", true},
		{c.ID, vfs.StateLock, parent, "", true},
		{c.ID + 1, vfs.StateLock, parent + "p", "p", false},
		{c.ID, vfs.StateOpen, parent + "p", "p", false},
		{c.ID, vfs.StateLock, parent + "q", "p", false},
		{c.ID, vfs.StateLock, "p", "p", false},
	} {
		s := vfs.State{Client: k.client, Kind: k.kind, Owner: []byte(k.recorded), Digest: vfs.LockOwner{7}}
		if digest, found := c.RecordedDigest([]vfs.State{s}, []byte(k.owner)); found != k.want || (digest == s.Digest) != k.want {
			t.Errorf("%+v: got %x and %v", k, digest, found)
		}
	}
}

// TestMigrantClaimsOnlyItsOwn offers one record to an OPEN. The OPEN must claim the record only if it is the
// migrant's, and belongs to the open-owner or to a lock through one of its opens.
func TestMigrantClaimsOnlyItsOwn(t *testing.T) {
	m, c, issued := migratedClient(t)
	const long = "an owner that is longer than a stateid"
	parent, stayed := issued("o", "").Other, enrolled(t, m, "b", 1)
	for name, k := range map[string]struct {
		by      *Client
		owner   string
		record  vfs.State
		claimed int
	}{
		"an open":                {c, long, vfs.State{Client: c.Migrant(), Kind: vfs.StateOpen, Owner: []byte(long)}, 1},
		"a nameless lock-owner":  {c, "o", vfs.State{Client: c.Migrant(), Kind: vfs.StateLock, Owner: parent[:]}, 1},
		"a truncated lock-owner": {c, "o", vfs.State{Client: c.Migrant(), Kind: vfs.StateLock, Owner: []byte("o")}, 0},
		"another client's open":  {c, "o", vfs.State{Client: stayed.Migrant(), Kind: vfs.StateOpen, Owner: []byte("o")}, 0},
		"without a former id":    {stayed, "o", vfs.State{Client: stayed.Migrant(), Kind: vfs.StateOpen, Owner: []byte("o")}, 0},
	} {
		if got := m.Claims(k.by, []vfs.State{k.record}, Stateid{}, []byte(k.owner)); len(got) != k.claimed {
			t.Errorf("%s: claimed %x", name, got)
		}
	}
}
