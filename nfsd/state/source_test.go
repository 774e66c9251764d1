package state

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// The golden record has a session from before level 7, one from a privileged port and one from another port.
func TestGoldenRecordWithSources(t *testing.T) {
	record, err := os.ReadFile("../../testdata/golden/v7/client.record")
	if err != nil {
		t.Fatal(err)
	}
	m := newManager()
	if err := m.Load(0, []vfs.ClientRecord{{ID: 1, Record: record}}); err != nil {
		t.Fatal(err)
	}
	c := m.Client(1)
	for _, want := range []Source{{}, {Known: true, Root: "192.0.2.1"}, {Known: true}} {
		if !slices.ContainsFunc(m.Sessions(c), func(s *Session) bool { return s.Source == want }) {
			t.Errorf("no session has the source %+v", want)
		}
	}
	if got := c.encode(nil); !bytes.Equal(got, record) {
		t.Errorf("encoded %x, want %x", got, record)
	}
}

// TestSourceGuardsCachedReply repeats a CREATE_SESSION from another source after a failover. The reply has the
// session's id, so it must be refused unless the session's source is unknown.
func TestSourceGuardsCachedReply(t *testing.T) {
	for source, want := range map[Source]proto.Status{{}: proto.OK, {true, "192.0.2.1"}: proto.ErrSeqMisordered} {
		m := enrolManager()
		x, _, _ := m.ExchangeID(0, ExchangeArgs{Owner: []byte("a"), Minor: 1})
		a := CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks, Source: source}
		m.CreateSession(0, a)
		a.Source = Source{true, "192.0.2.2"}
		if r, _ := failOver(t, m).CreateSession(0, a); r.Status != want {
			t.Errorf("a session from %+v: got %v, want %v", source, r.Status, want)
		}
	}
}
