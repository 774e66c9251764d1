package state

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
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

// TestGoldenRollCall takes over a client in each step of a roll call. It must keep its id and its session, only
// the second record must name a predecessor, and neither must be stored with the flags of a roll call again.
func TestGoldenRollCall(t *testing.T) {
	for line, predecessor := range []uint64{0, cluster.MakeClientID(1, 3, 1)} {
		m, c, record := loadRollCall(t, line)
		if got := PredecessorOf(record); got != predecessor {
			t.Errorf("record %d names the predecessor %#x, want %#x", line, got, predecessor)
		}
		if outcome, st, _, _ := m.Sessions(c)[0].Begin(0, 1, Fingerprint{}); outcome == Refuse {
			t.Errorf("the session of record %d refuses a request with %v", line, st)
		}
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte(c.Owner), Verifier: c.Verifier})
		if x.ClientID != c.ID {
			t.Errorf("the client of record %d gets the id %#x, want %#x", line, x.ClientID, c.ID)
		}
		if v := binary.BigEndian.Uint32(c.encode(nil)); v&(recordClosesLate|recordSummoned|recordPredecessor) != 0 {
			t.Errorf("record %d is stored again with the version %#x", line, v)
		}
		failOver(t, m)
	}
}
