package state

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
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

// TestSessionIDIsAKeyedHash checks that the second half of a session's id depends on the key, and has a
// label that separates it from other hashes under that key.
func TestSessionIDIsAKeyedHash(t *testing.T) {
	m, id := newManager(), SessionID{1, 15: 2}
	mac := hmac.New(sha256.New, m.cfg.Key[:])
	mac.Write([]byte("session" + string(id[:])))
	want := SessionID(mac.Sum(bytes.Clone(id[:8])))
	m.makeUnguessable(&id)
	if id != want {
		t.Errorf("got %x, want %x", id, want)
	}
}

// TestUnprotectedClientAdmitsAnyCaller checks that a client without SP4_MACH_CRED can be managed by a caller with a machine credential.
func TestUnprotectedClientAdmitsAnyCaller(t *testing.T) {
	c := enrolled(t, enrolManager(), "a", 1)
	if !c.ManagedBy(NewMachineCred("nfs/host")) {
		t.Error("the caller is refused")
	}
}
