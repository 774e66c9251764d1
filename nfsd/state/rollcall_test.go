package state

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// failOver returns the next front-end of m's clients.
func failOver(t *testing.T, m *Manager) *Manager {
	t.Helper()
	var all []vfs.ClientRecord
	for id, c := range m.clients {
		all = append(all, vfs.ClientRecord{ID: id, Record: c.encode(nil)})
	}
	n := successor(m)
	if err := n.Load(0, all); err != nil {
		t.Fatal(err)
	}
	return n
}

// summonedClient returns a client in the second step of a roll call, after a failover.
func summonedClient(t *testing.T) (*Manager, *Client) {
	t.Helper()
	m := newManager()
	c, _ := confirm(t, m, 0, "a")
	m.SetClosesLate(c)
	m.Summon(c, 0)
	m = failOver(t, m)
	return m, m.Client(c.ID)
}

// answerRollCall takes a summoned client to the third step.
func answerRollCall(t *testing.T, m *Manager, old *Client) *Client {
	t.Helper()
	r, _ := m.CreateSession(0, CreateSessionArgs{ClientID: old.ID, Sequence: 2, Fore: asks, Back: asks})
	if r.Status != proto.ErrStaleClientid {
		t.Fatalf("a summoned client asks for a session: got %v", r.Status)
	}
	c, _ := confirm(t, m, 0, old.Owner)
	return c
}

// TestGoldenRollCall compares the records of a client before and after it obtains its new id, and loads them.
func TestGoldenRollCall(t *testing.T) {
	m, old := summonedClient(t)
	if !old.doubted || !old.ClosesLate() || !old.refused.Load() {
		t.Errorf("a failover has lost the flags of %+v", old)
	}
	summoned := old.encode(nil)
	c := answerRollCall(t, m, old)
	got := fmt.Sprintf("%x\n%x\n", summoned, c.encode(nil))
	want, err := os.ReadFile("../../testdata/golden/v7/client-roll-call.txt")
	if err != nil || got != string(want) {
		t.Errorf("the format has changed (%v):\n%s", err, got)
	}
	loaded := failOver(t, m).Client(c.ID)
	if loaded.Predecessor() != old.ID || loaded.doubted || !bytes.Equal(loaded.encode(nil), c.encode(nil)) {
		t.Errorf("a failover has changed the new client to %+v", loaded)
	}
}

// TestNewMountDoesNotAnswerRollCall checks that a client keeps its id until it has been told that this is stale.
func TestNewMountDoesNotAnswerRollCall(t *testing.T) {
	m, old := summonedClient(t)
	if x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte(old.Owner), Verifier: old.Verifier}); x.ClientID != old.ID {
		t.Error("a mount that knows nothing of the roll call has got the new id")
	}
}

// TestPredecessorExpires checks that a conflict with the old state of a client that has died while it
// reclaimed ends that client, also after a failover.
func TestPredecessorExpires(t *testing.T) {
	m, old := summonedClient(t)
	c := answerRollCall(t, m, old)
	for _, m := range []*Manager{failOver(t, m), m} {
		if gone := m.ExpireClient(old.ID, second); gone != nil || !m.RollCallPending(old.ID, second) {
			t.Errorf("the roll call has ended within the lease: %+v", gone)
		}
		if gone := m.ExpireClient(old.ID, 11*second); len(gone) != 1 || gone[0].Record != c.ID || gone[0].Predecessor != old.ID {
			t.Errorf("after the lease, got %+v", gone)
		}
	}
}

// TestSummonExcludesDenyModes races a summons with an OPEN that has a deny mode, in each order.
func TestSummonExcludesDenyModes(t *testing.T) {
	m := newManager()
	c, _ := confirm(t, m, 0, "a")
	denials := m.Denials(c)
	if !m.BeginDeny(c) || m.Summon(c, denials) || m.Summon(c, m.Denials(c)) {
		t.Error("summoned during the OPEN")
	}
	m.EndDeny(c)
	if m.Summon(c, denials) {
		t.Error("summoned although the OPEN has ended after the client's records were read")
	}
	if !m.Summon(c, m.Denials(c)) || m.BeginDeny(c) {
		t.Error("the OPEN is admitted after the summons")
	}
}

// TestRollCallRecallsOneClient checks that a roll call leaves other clients their sealed delegations, and that
// an unseal which begins meanwhile still finds those.
func TestRollCallRecallsOneClient(t *testing.T) {
	m, seal := delegating(), vfs.SealID{Volume: 1, Index: 5}
	var clients []*Client
	for _, name := range []string{"a", "b"} {
		c, _ := confirm(t, m, 0, name)
		if d := m.OfferSealed(c, vfs.File{Volume: 1, Ino: 2}, vfs.File{}, seal, 0, nil); d == nil || !m.Grant(d) {
			t.Fatal("no delegation")
		}
		clients = append(clients, c)
	}
	if m.RecallClient(clients[0], 0) {
		t.Error("the client counts as having no delegations")
	}
	if due, _ := m.Recalls(0); len(due) != 1 || due[0].client != clients[0] {
		t.Errorf("the roll call recalls %d delegations", len(due))
	}
	if n := m.Unseal(seal, 0); n != 2 {
		t.Errorf("the unseal waits for %d delegations, want 2", n)
	}
}

// TestRollCallSteps takes a client through a roll call. Each step must begin only once it is stored, and
// the old id's state must be kept until the end.
func TestRollCallSteps(t *testing.T) {
	m := enrolManager()
	old := enrolled(t, m, "a", 1)
	enrolled(t, m, "bystander", 1)
	enrolledOpen(t, m, old, "o", theFile, proto.ShareAccessWrite)
	s := m.Sessions(old)[0]
	s.Begin(0, 1, Fingerprint{})
	s.End(0, []byte("reply"), nil)
	check := func(step string, wanted bool, called uint64) {
		t.Helper()
		pending := m.RollCallPending(old.ID, 10*second)
		if old.Wanted() != wanted || pending != (called != 0) || m.AnyRollCall(10*second) != called {
			t.Errorf("%s: wanted %v, pending %v, called %#x", step, old.Wanted(), pending, m.AnyRollCall(10*second))
		}
		if m.RollCallPending(old.ID, 11*second) || m.AnyRollCall(11*second) != 0 {
			t.Errorf("%s: the roll call outlasts the lease", step)
		}
	}
	check("at first", false, 0)
	old.SetWanted(true)
	check("wanted", true, old.ID)
	storeClientRecord(m, old)
	m.Summon(old, 0)
	check("summoned", true, old.ID)
	storeClientRecord(m, old)
	check("stored", false, old.ID)
	old.SetWanted(false)
	check("no longer wanted", false, old.ID)
	admitted := m.BeginDeny(old)
	repeated := m.Summon(old, 0)
	if _, changed := m.Record(old.ID); admitted || !repeated || changed {
		t.Errorf("a deny mode is admitted: %v; a repeated summons succeeds: %v, and changes the record: %v", admitted, repeated, changed)
	}
	retry, _, _, _ := s.Begin(0, 1, Fingerprint{})
	if _, st, _, _ := s.Begin(0, 2, Fingerprint{}); retry != Replay || st != proto.ErrBadsession {
		t.Errorf("a retry yields %v, and a new request %v", retry, st)
	}

	m.CreateSession(0, CreateSessionArgs{ClientID: old.ID, Sequence: 2, Fore: asks})
	c, gone := enrolWith(t, m, ExchangeArgs{Owner: []byte("a"), Verifier: 41, Minor: 1})
	if len(gone) != 1 || gone[0].Client != 0 || gone[0].Files != nil || c.Predecessor() != old.ID || m.Reclaims(c) {
		t.Errorf("the new id has the predecessor %#x, and drops %+v", c.Predecessor(), gone)
	}
	if PredecessorOf(enrolledRecord(c)) != old.ID || PredecessorOf(vfs.ClientRecord{}) != 0 {
		t.Error("a record has the wrong predecessor")
	}
	if failOver(t, m).Client(old.ID) != nil {
		t.Error("a failover brings the old id back")
	}
	check("answered", false, c.ID)
	storeClientRecord(m, c)
	files := m.EndRollCall(c)
	stored := storeClientRecord(m, c)
	gone = m.Evict(old.ID)
	if len(files) != 1 || files[0] != theFile || !stored || gone != nil {
		t.Errorf("the end closes %v, is not stored, or leaves the old id in force", files)
	}
	if _, changed := m.Record(c.ID); changed {
		t.Error("the end is stored twice")
	}
	check("ended", false, 0)
	if gone := m.Evict(c.ID); gone[0].Files != nil {
		t.Errorf("%v are closed twice", gone[0].Files)
	}
}

// TestRollCallIsAnsweredByOneIncarnation gives a client a new id. That id must keep the old id's state only if
// the old id has been summoned, and there has been neither a reboot nor a recovery.
func TestRollCallIsAnsweredByOneIncarnation(t *testing.T) {
	for name, k := range map[string]struct {
		summoned           bool
		verifier, recovery uint64
		want               bool
	}{
		"summoned":     {true, 41, 0, true},
		"rebooted":     {true, 42, 0, false},
		"obsolete":     {true, 41, 20, false},
		"not summoned": {false, 42, 0, false},
	} {
		m := enrolManager()
		old := enrolled(t, m, "a", 1)
		if k.summoned {
			m.Summon(old, 0)
		}
		m = afterGraceRecovery(t, m, k.recovery, 0)
		m.CreateSession(0, CreateSessionArgs{ClientID: old.ID, Sequence: 2, Fore: asks})
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Verifier: k.verifier, Minor: 1})
		ofOthers := m.Succeeds(1, old.ID) || m.Succeeds(x.ClientID, 1) || m.Succeeds(x.ClientID, x.ClientID)
		if m.Succeeds(x.ClientID, old.ID) != k.want || ofOthers {
			t.Errorf("%s: Succeeds is wrong", name)
		}
		_, gone := m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks})
		if len(gone) != 1 || (gone[0].Client == 0) != k.want {
			t.Errorf("%s: the new id drops %+v", name, gone)
		}
		first := m.Evict(old.ID)
		if again := m.Evict(old.ID); (first != nil) != k.want || again != nil {
			t.Errorf("%s: evicting the old id drops %+v, and then %+v", name, first, again)
		}
	}
}

// TestRollCallDoubtsPlainOpens checks that only the record of a plain open for writing, with a recorded seqid, can outlast its CLOSE.
func TestRollCallDoubtsPlainOpens(t *testing.T) {
	for name, change := range map[string]func(*vfs.State){
		"nothing":    func(*vfs.State) {},
		"the kind":   func(s *vfs.State) { s.Kind = vfs.StateLock },
		"the deny":   func(s *vfs.State) { s.Deny = vfs.ShareRead },
		"the access": func(s *vfs.State) { s.Access = vfs.ShareRead },
		"the client": func(s *vfs.State) { s.Client = cluster.FirstNLMClient },
		"the flag":   func(s *vfs.State) { s.Other = vfs.StateID{} },
	} {
		s := vfs.State{Kind: vfs.StateOpen, Access: vfs.ShareWrite, Client: 1, Other: vfs.StateID{flagSeqRecorded}}
		change(&s)
		if got := MayBeClosed(&s); got != (name == "nothing") {
			t.Errorf("with %s changed, got %v", name, got)
		}
	}
}

// TestRollCallAllowsLateClose plans the CLOSE of an open for writing. Its reply may precede the deletion of its record
// only if the open is plain, and the client could lose nothing else in a roll call.
func TestRollCallAllowsLateClose(t *testing.T) {
	for name, change := range map[string]func(*Client, *Open){
		"nothing":                 func(*Client, *Open) {},
		"a deny mode":             func(_ *Client, o *Open) { o.deny = proto.ShareDenyRead },
		"no record":               func(_ *Client, o *Open) { o.with = 0 },
		"a recorded deny mode":    func(_ *Client, o *Open) { o.without = proto.ShareDenyRead },
		"an earlier stateid":      func(_ *Client, o *Open) { o.before = []earlier{{}} },
		"a lock state":            func(_ *Client, o *Open) { o.locked = true },
		"write delegations":       func(c *Client, _ *Open) { c.DelegatingRecorded(true) },
		"a layout":                func(c *Client, _ *Open) { c.NoteLayout(proto.ShareAccessRead) },
		"state from another pool": func(c *Client, _ *Open) { c.NoteFormerIDs([]uint64{9}) },
		"a roll call":             func(c *Client, _ *Open) { c.SetWanted(true) },
	} {
		m := enrolManager()
		m.cfg.RecordSeqids = func() bool { return true }
		c := enrolled(t, m, "a", 1)
		sid := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessWrite)
		change(c, m.table.get(sid.Other).open)
		if ch, st := m.PlanClose(c, sid, theFile); st != proto.OK || ch.Late != (name == "nothing") {
			t.Errorf("with %s, got %v and %+v", name, st, ch)
		}
	}
}

// TestRollCallDoubtEndsWithAWrite takes over a client that closes late. The record of its open must be
// doubtful until the client opens the file for writing, and no other record must be.
func TestRollCallDoubtEndsWithAWrite(t *testing.T) {
	m := enrolManager()
	m.cfg.RecordSeqids = func() bool { return true }
	c, prompt := enrolled(t, m, "a", 1), enrolled(t, m, "b", 1)
	storeClientRecord(m, c)
	changed := m.SetClosesLate(c)
	again := m.SetClosesLate(c)
	if !changed || again || c.ClosesLate() {
		t.Errorf("the record changes: %v, and again: %v; the client closes late already: %v", changed, again, c.ClosesLate())
	}
	storeClientRecord(m, c)
	if !c.ClosesLate() || m.AnyRollCall(0) != 0 {
		t.Error("once that is stored, the client does not close late, or is in a roll call")
	}
	sid := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessBoth)
	record := m.table.get(sid.Other).open.record()
	if m.Doubtful(c, &vfs.State{Kind: record.Kind, Access: record.Access, Client: c.ID, Other: vfs.StateID{flagSeqRecorded}}) {
		t.Error("a record is doubtful without a failover")
	}
	if doubted := m.DoubtedClients(); doubted != nil {
		t.Errorf("%d clients are doubted without a failover", len(doubted))
	}
	m = failOver(t, m)
	c, prompt = m.Client(c.ID), m.Client(prompt.ID)
	if doubted := m.DoubtedClients(); len(doubted) != 1 || doubted[0] != c {
		t.Errorf("%d clients are doubted", len(doubted))
	}
	foreign, denying := record, record
	foreign.Client, denying.Deny = prompt.ID, vfs.ShareRead
	if !m.Doubtful(c, &record) || m.Doubtful(c, &foreign) || m.Doubtful(prompt, &foreign) || m.Doubtful(c, &denying) {
		t.Error("the wrong records are doubtful after a failover")
	}
	collides := record
	collides.Other = enrolledOpen(t, m, prompt, "o", another, proto.ShareAccessRead).Other
	if m.Doubtful(c, &collides) {
		t.Error("the stateid of another client's open is doubtful")
	}
	m.Learn(c, &Lesson{File: theFile, States: []vfs.State{record}}, Stateid{})
	for _, access := range []uint32{proto.ShareAccessRead, proto.ShareAccessWrite} {
		enrolledOpen(t, m, c, "o", theFile, access)
		if got := m.Doubtful(c, &record); got != (access == proto.ShareAccessRead) {
			t.Errorf("after an OPEN with the access %d, Doubtful is %v", access, got)
		}
	}
}

// TestRollCallAwaitsDelegations checks that a client counts as having no delegations only if it has none
// here, none is left to restore, and it knows that those of the previous front-end have ended.
func TestRollCallAwaitsDelegations(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	if !m.RecallClient(c, 0) {
		t.Error("a new client has delegations")
	}
	d, _ := delegate(m, c, theFile, 0)
	if m.RecallClient(c, 0) || !d.Recalled() {
		t.Error("a delegation is not recalled, or not awaited")
	}
	for _, write := range []bool{false, true} {
		m.SetDelegating(c, write)
		n := failOver(t, m)
		loaded := n.Client(c.ID)
		if n.RecallClient(loaded, 0) || !loaded.Revoked() {
			t.Errorf("write %v: the client need not learn that its delegations have ended", write)
		}
		n.Revoked(n.Sessions(loaded)[0], 0, 1, 0)
		n.Revoked(n.Sessions(loaded)[0], 0, 2, 0)
		if none := n.RecallClient(loaded, hideFor); none == write {
			t.Errorf("write %v: after the notice, got %v", write, none)
		}
	}
}
