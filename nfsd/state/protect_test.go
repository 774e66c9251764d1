package state

import (
	"bytes"
	"os"
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

func goldenProtectedRecord(t testing.TB) []byte {
	t.Helper()
	record, err := os.ReadFile("../../testdata/golden/v3/client.record")
	if err != nil {
		t.Fatal(err)
	}
	return record
}

func TestGoldenProtectedRecord(t *testing.T) {
	m, record := newManager(), goldenProtectedRecord(t)
	if err := m.Load(0, []vfs.ClientRecord{{ID: 1, Record: record}}); err != nil {
		t.Fatal(err)
	}
	c := m.Client(1)
	if c.Owner != "host" || len(m.Sessions(c)) != 1 || !c.Delegating(true) ||
		!c.ManagedBy(NewMachineCred("nfs/host@TEST.ORG")) || c.ManagedBy(NewMachineCred("user@TEST.ORG")) {
		t.Errorf("loaded %+v", c)
	}
	if got := c.encode(nil); !bytes.Equal(got, record) {
		t.Errorf("encoded %x, want %x", got, record)
	}
}
