package state

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"strings"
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

// loadRollCall loads a record of release 0.4: that of a summoned client if line is 0, and that of its successor if it is 1.
func loadRollCall(t *testing.T, line int) (*Manager, *Client, vfs.ClientRecord) {
	t.Helper()
	text, err := os.ReadFile("../../testdata/golden/v7/client-roll-call.txt")
	if err != nil {
		t.Fatal(err)
	}
	r := vfs.ClientRecord{ID: cluster.MakeClientID(1, uint32(3+line), 1)}
	r.Record, err = hex.DecodeString(strings.Fields(string(text))[line])
	m := successor(successor(newManager()))
	if err := errors.Join(err, m.Load(0, []vfs.ClientRecord{r})); err != nil {
		t.Fatal(err)
	}
	return m, m.Client(r.ID), r
}

// TestGoldenSummonsIsCancelled takes over a summoned client. It must keep its id and its session, and may reclaim
// until it has finished. Its record must be stored without the summons, and no move must wait for it.
func TestGoldenSummonsIsCancelled(t *testing.T) {
	m, c, _ := loadRollCall(t, 0)
	s := m.Sessions(c)[0]
	for seq := range uint32(2) {
		if outcome, st, _, _ := s.Begin(0, seq, Fingerprint{}); outcome == Refuse {
			t.Errorf("request %d is refused with %v", seq, st)
		}
		s.End(0, []byte("reply"), nil)
	}
	x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte(c.Owner), Verifier: c.Verifier})
	r, _ := m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks, Back: asks})
	if x.ClientID != c.ID || r.Status != proto.OK || !m.AnswersRollCall(c) || m.AnyRollCall(0) != 0 {
		t.Errorf("the client gets the id %#x and the status %v, or is in the wrong step", x.ClientID, r.Status)
	}
	n := failOver(t, m)
	if n.AnswersRollCall(n.Client(c.ID)) {
		t.Error("the summons is stored again")
	}
	if st := m.ReclaimComplete(c, false); st != proto.OK || m.AnswersRollCall(c) {
		t.Errorf("RECLAIM_COMPLETE yields %v, or does not end the reclaims", st)
	}
}

// TestGoldenRollCallIsFinished takes over a client that is reclaiming under a new id. Its record must keep the
// predecessor, and moves must wait, until the end of the roll call or of the lease.
func TestGoldenRollCallIsFinished(t *testing.T) {
	m, c, record := loadRollCall(t, 1)
	old := cluster.MakeClientID(1, 3, 1)
	if !bytes.Equal(c.encode(nil), record.Record) || PredecessorOf(record) != old || PredecessorOf(vfs.ClientRecord{}) != 0 {
		t.Errorf("the record has changed to %x, or has the wrong predecessor", c.encode(nil))
	}
	check := func(now cluster.Time, want bool) {
		t.Helper()
		pending, called := m.RollCallPending(old, now), m.AnyRollCall(now)
		if pending != want || (called == c.ID) != want {
			t.Errorf("at %v, the roll call is pending: %v, for the client %#x", now, pending, called)
		}
	}
	check(10*second, true)
	check(11*second, false)
	if !m.AnswersRollCall(c) || m.RollCallPending(1, 0) {
		t.Error("the wrong client is in a roll call")
	}
	m.EndRollCall(c)
	check(0, false)
	if !storeClientRecord(m, c) || m.AnswersRollCall(c) || m.RollCallPending(c.ID, 0) || m.Evict(old) != nil {
		t.Error("the end is not stored, or leaves the old id in force")
	}
}

// TestPredecessorExpires checks that a conflict with the old state of a client that has died while it
// reclaimed ends that client.
func TestPredecessorExpires(t *testing.T) {
	m, c, _ := loadRollCall(t, 1)
	old := c.Predecessor()
	if gone := m.ExpireClient(old, second); gone != nil {
		t.Errorf("the roll call has ended within the lease: %+v", gone)
	}
	if gone := m.ExpireClient(old, 11*second); len(gone) != 1 || gone[0].Record != c.ID || gone[0].Predecessor != old {
		t.Errorf("after the lease, got %+v", gone)
	}
	if m.Evict(old) != nil {
		t.Error("the old id outlasts the client")
	}
}
