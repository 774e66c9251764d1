package state

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// next returns the Manager of whoever takes m's clients over.
func successor(m *Manager) *Manager {
	cfg := m.cfg
	cfg.Epoch++
	return New(cfg)
}

func records(t *testing.T, m *Manager) (all []vfs.ClientRecord) {
	t.Helper()
	for id := range m.clients {
		if r, ok := m.Record(id); ok {
			all = append(all, vfs.ClientRecord{ID: r.ID, Record: r.Bytes})
		}
	}
	return all
}

// A client's record has all that the next front-end needs.
func TestRecordRoundTrip(t *testing.T) {
	m := newManager()
	c, s := confirm(t, m, 0, "a")
	m.SetCallback(s, 77, CallbackCred{Sys: true, UID: 5, GID: 6, Machine: "host"})
	m.ReclaimComplete(c, false)
	r, _ := m.CreateSession(0, CreateSessionArgs{
		ClientID: c.ID, Sequence: 2, Fore: asks, Back: asks, Flags: proto.CreateSessionFlagConnBackChan,
	})
	if r.Status != proto.OK {
		t.Fatal(r.Status)
	}
	if _, _, st := m.ExchangeID(0, ExchangeArgs{Owner: []byte("unconfirmed")}); st != proto.OK {
		t.Fatal(st)
	}
	all := records(t, m)
	if len(all) != 1 {
		t.Fatalf("%d records", len(all))
	}
	n := successor(m)
	if err := n.Load(5, all); err != nil {
		t.Fatal(err)
	}
	now := n.Client(c.ID)
	if now.Owner != "a" || now.Verifier != 1 || now.Slot != c.Slot || !now.complete || now.seq != 2 || *now.cached != r || !now.Loaded() {
		t.Fatalf("%+v", now)
	}
	again := n.Session(&s.ID)
	if again.Fore != s.Fore || again.Back != s.Back || again.CBProgram != 77 || again.CBCred != s.CBCred || again.BackAsked {
		t.Fatalf("%+v", again)
	}
	if !n.Session(&r.ID).BackAsked || len(n.Sessions(now)) != 2 {
		t.Fatal("the second session")
	}
	// It is the same when it is recorded again, and later ones get other numbers.
	now.changes++
	if got := records(t, n); !bytes.Equal(got[0].Record, all[0].Record) {
		t.Fatal("it changes from front-end to front-end")
	}
	x, _, st := n.ExchangeID(5, ExchangeArgs{Owner: []byte("b")})
	if st != proto.OK || x.ClientID == c.ID || cluster.ClientIdentity(x.ClientID) != 1 || n.Client(x.ClientID).Slot == c.Slot {
		t.Fatalf("%v %#x", st, x.ClientID)
	}
	// The lease begins anew.
	if gone := n.Expire(5 + 10*second); len(gone) != 0 {
		t.Fatal(gone)
	}
	// Without a session that ends.
	without := n.RecordWithout(again)
	last := successor(n)
	if err := last.Load(5, []vfs.ClientRecord{{ID: without.ID, Record: without.Bytes}}); err != nil {
		t.Fatal(err)
	}
	if last.Session(&s.ID) != nil || last.Session(&r.ID) == nil {
		t.Fatal("the wrong session is left")
	}
}

// What can't be used is left out, and the rest is loaded.
func TestLoadDamaged(t *testing.T) {
	m := newManager()
	c, _ := confirm(t, m, 0, "a")
	good := records(t, m)[0]
	newer := bytes.Clone(good.Record)
	newer[3] = recordVersion + 1
	n := successor(m)
	err := n.Load(0, []vfs.ClientRecord{
		{ID: 9, Record: newer}, {ID: 10, Record: good.Record[:20]}, good, {ID: 11, Record: good.Record}, {ID: 12},
	})
	if !errors.Is(err, cluster.EVERSION) || !errors.Is(err, errRecord) {
		t.Fatal(err)
	}
	if got, sessions, _ := n.Counts(); got != 1 || sessions != 1 || n.Client(c.ID) == nil {
		t.Fatal(got, sessions)
	}
}

// After a take-over a slot takes whatever comes first, once, as what may have been
// executed; then it counts.
func TestSlotAfterTakeover(t *testing.T) {
	m := newManager()
	_, s := confirm(t, m, 0, "a")
	for _, first := range []uint32{0, 1, 7, 1 << 31} {
		n := successor(m)
		if err := n.Load(0, records(t, m)); err != nil {
			t.Fatal(err)
		}
		now := n.Session(&s.ID)
		if out, st, _, _ := now.Begin(0, first, Fingerprint{}); out != Maybe {
			t.Fatal(out, st)
		}
		now.End(0, []byte("x"), nil)
		if out, _, reply, _ := now.Begin(0, first, Fingerprint{}); out != Replay || string(reply) != "x" {
			t.Fatal(out)
		}
		if out, st, _, _ := now.Begin(0, first+2, Fingerprint{}); st != proto.ErrSeqMisordered {
			t.Fatal(out, st)
		}
		if out, st, _, _ := now.Begin(0, first+1, Fingerprint{}); out != Fresh {
			t.Fatal(out, st)
		}
	}
	if out, st, _, _ := s.Begin(0, 7, Fingerprint{}); st != proto.ErrSeqMisordered {
		t.Fatal("a slot that is new: ", out, st)
	}
}

// FuzzRecord decodes what may be in a store: what it takes, it encodes alike.
func FuzzRecord(f *testing.F) {
	m := newManager()
	x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Peer: "10.0.0.1"})
	m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: 1, Fore: asks, Back: asks})
	r, _ := m.Record(x.ClientID)
	f.Add(r.Bytes)
	f.Add(goldenProtectedRecord(f))
	f.Add([]byte{0, 0, 0, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		c, sessions, ext, err := decode(1, b)
		if err != nil {
			return
		}
		if len(sessions) > maxRecordSessions || len(ext) > maxRecordExt {
			t.Fatal("too much")
		}
		c.sessions = map[SessionID]*Session{}
		for _, s := range sessions {
			c.sessions[s.ID] = s
		}
		c.ext = rawExt(ext)
		again := c.encode(nil)
		d, _, _, err := decode(1, again)
		if err != nil || d.Owner != c.Owner || d.seq != c.seq || d.machine != c.machine || d.complete != c.complete {
			t.Fatal(err)
		}
	})
}

type rawExt []byte

func (r rawExt) AppendRecord(b []byte) []byte { return append(b, r...) }

// TestRecordKeepsEveryField gives all fields of a client, its session and its cached reply different
// values. The next front-end must have each of them, and equal clients must have equal records.
func TestRecordKeepsEveryField(t *testing.T) {
	m := enrolManager()
	a := ExchangeArgs{Owner: []byte("a"), Verifier: 41, Minor: 1, Peer: "192.0.2.1", Principal: Principal{6, 7}}
	c, _ := enrolWith(t, m, a)
	c.seq = 20
	args := CreateSessionArgs{
		ClientID: c.ID, Sequence: 21, Flags: proto.CreateSessionFlagConnBackChan,
		CBProgram: 12, CBCred: CallbackCred{true, 13, 14, "host"},
		Fore: ChannelAttrs{5000, 4000, 3000, 15, 8}, Back: ChannelAttrs{2000, 1000, 0, 4, 3},
	}
	reply, _ := m.CreateSession(0, args)
	n := failOver(t, m)
	got, s := n.Client(c.ID), n.Session(&reply.ID)
	if got.Minor != a.Minor || got.Peer != a.Peer || got.Principal != a.Principal {
		t.Errorf("the client is %+v", got)
	}
	if got.Revoked() || !n.MayReclaim(got, 0) {
		t.Errorf("the client is %+v", got)
	}
	if s.Fore != args.Fore || s.Back != args.Back || s.CBProgram != args.CBProgram || s.CBCred != args.CBCred || !s.BackAsked {
		t.Errorf("the session is %+v", s)
	}
	if again, _ := n.CreateSession(0, args); again != reply {
		t.Errorf("a retry gets %+v, want %+v", again, reply)
	}
	for range 200 {
		if !bytes.Equal(got.encode(nil), c.encode(nil)) {
			t.Fatal("the records differ")
		}
	}
}

// TestRecordIsStoredAfterEachChange checks that each change asks for the record to be stored, until a
// record that has the change is. Only the first write may delete the record of the old incarnation.
func TestRecordIsStoredAfterEachChange(t *testing.T) {
	m := enrolManager()
	old := enrolled(t, m, "a", 1)
	c, _ := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Verifier: 42, Minor: 1})
	first, _ := m.Record(c.ID)
	m.Recorded(first)
	for name, change := range map[string]func(){
		"SetCallback":   func() { m.SetCallback(m.Sessions(c)[0], 5, CallbackCred{}) },
		"CreateSession": func() { m.CreateSession(0, CreateSessionArgs{ClientID: c.ID, Sequence: 2, Fore: asks}) },
	} {
		change()
		m.Recorded(first)
		r, changed := m.Record(c.ID)
		m.Recorded(r)
		m.Recorded(first)
		if again := storeClientRecord(m, c); !changed || again || r.Replaces != 0 {
			t.Errorf("%s: changed %v, and again %v, replaces %#x", name, changed, again, r.Replaces)
		}
	}
	if first.Replaces != old.ID {
		t.Errorf("the first write replaces %#x", first.Replaces)
	}
	m.Evict(c.ID)
	m.Recorded(first)
	if _, changed := m.Record(c.ID); changed {
		t.Error("a client that is gone has a record")
	}
}

// TestRecordLimitsAreChecked loads a record beside a sound one. It must be refused if a value is out of range,
// or if it shares an id, a slot or a name with the sound one.
func TestRecordLimitsAreChecked(t *testing.T) {
	withSlots := func(n uint32) map[SessionID]*Session {
		return map[SessionID]*Session{{}: {Fore: ChannelAttrs{MaxRequests: n}}}
	}
	sound := enrolledRecord(&Client{ID: 1, Slot: 1, Minor: 1, Owner: "a"})
	other := func() []byte { return (&Client{Slot: 2, Minor: 1}).encode(nil) }
	patched := func(at int, value byte) vfs.ClientRecord {
		b := other()
		b[at] = value
		return vfs.ClientRecord{Record: b}
	}
	for name, k := range map[string]struct {
		record vfs.ClientRecord
		usable bool
	}{
		"the highest values": {enrolledRecord(&Client{Slot: 1<<16 - 1, Minor: 2, seq: 3, sessions: withSlots(maxRecordSlots)}), true},
		"too many slots":     {enrolledRecord(&Client{Slot: 2, Minor: 1, sessions: withSlots(maxRecordSlots + 1)}), false},
		"no slots":           {enrolledRecord(&Client{Slot: 2, Minor: 1, sessions: withSlots(0)}), false},
		"the client slot 0":  {enrolledRecord(&Client{Minor: 1}), false},
		"a wide client slot": {patched(5, 1), false},
		"the version 0":      {patched(3, 0), false},
		"NFSv4.3":            {enrolledRecord(&Client{Slot: 2, Minor: 3}), false},
		"trailing bytes":     {vfs.ClientRecord{Record: append(other(), 0, 0, 0, 0)}, false},
		"no extension":       {enrolledRecord(&Client{Slot: 2, seq: 1}), false},
		"a bad extension":    {enrolledRecord(&Client{Slot: 2, ext: rawExt("x")}), false},
		"the same id":        {enrolledRecord(&Client{ID: 1, Slot: 2, Minor: 1}), false},
		"the same slot":      {enrolledRecord(&Client{Slot: 1, Minor: 1}), false},
		"the same name":      {enrolledRecord(&Client{Slot: 2, Minor: 1, Owner: "a"}), false},
	} {
		m := enrolManager()
		err := m.Load(0, []vfs.ClientRecord{sound, k.record})
		if clients, _, _ := m.Counts(); (err == nil) != k.usable || (clients == 2) != k.usable {
			t.Errorf("%s: got %d clients and %v", name, clients, err)
		}
	}
	if err := enrolManager().Load(0, []vfs.ClientRecord{{}}); !errors.Is(err, errRecord) {
		t.Errorf("an empty record yields %v", err)
	}
}

// TestUnreadableRecordNamesNothing checks that a corrupt record yields neither an address nor a former id.
func TestUnreadableRecordNamesNothing(t *testing.T) {
	corrupt := vfs.ClientRecord{ID: 1, Record: []byte{0}}
	if peer, former := PeerAtRisk(corrupt), PredecessorOf(corrupt); peer != "" || former != 0 {
		t.Errorf("got the address %q and the former id %d", peer, former)
	}
}

// TestExtensionSurvivesFailover checks that the Extension of a client is decoded whatever its minor version.
func TestExtensionSurvivesFailover(t *testing.T) {
	m := enrolManager()
	m.cfg.Extend = func(_ *Client, ext []byte) (Extension, error) { return rawExt(ext), nil }
	c := enrolled(t, m, "a", 1)
	c.ext = rawExt("data")
	if ext := failOver(t, m).Client(c.ID).ext; ext == nil || string(ext.AppendRecord(nil)) != "data" {
		t.Errorf("got the extension %v", ext)
	}
}
