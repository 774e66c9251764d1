package state

import (
	"bytes"
	"os"
	"slices"
	"testing"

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
