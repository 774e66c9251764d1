package state

import (
	"bytes"
	"fmt"
	"os"
	"testing"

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
	if !m.BeginDeny(c) || m.Summon(c, denials) {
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
