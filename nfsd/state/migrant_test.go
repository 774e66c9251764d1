package state

import (
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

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
	if live, stored := m.Client(r.ID).Migrant(), MigrantOf(record); live != stored {
		t.Errorf("%+v has the migrant %x, but its record has %x", a, live, stored)
	}
	return record
}

// TestMigrantIsOneIncarnation checks that only the same name, verifier and principal lead to a
// client's state. The address does not matter, because pools can be on different networks.
func TestMigrantIsOneIncarnation(t *testing.T) {
	base := ExchangeArgs{Owner: []byte("host"), Verifier: 1, Minor: 2}
	want := MigrantOf(recordOf(t, base))
	for name, change := range map[string]func(*ExchangeArgs){
		"address":   func(a *ExchangeArgs) { a.Peer = "192.0.2.1" },
		"name":      func(a *ExchangeArgs) { a.Owner = []byte("other") },
		"verifier":  func(a *ExchangeArgs) { a.Verifier++ },
		"principal": func(a *ExchangeArgs) { a.Principal.UID++ },
		"machine":   func(a *ExchangeArgs) { a.Protect, a.Machine = true, NewMachineCred("nfs/host") },
	} {
		a := base
		change(&a)
		if got := MigrantOf(recordOf(t, a)); got == 0 || (got == want) != (name == "address") {
			t.Errorf("with another %s, the migrant %x becomes %x", name, want, got)
		}
	}
}

// TestGoldenMigrants compares the migrant of a client, which volumes store, and the record of a
// client with TLS, which has none.
func TestGoldenMigrants(t *testing.T) {
	a := ExchangeArgs{Owner: []byte("host"), Verifier: 1, Minor: 2}
	migrant := MigrantOf(recordOf(t, a))
	a.TLS = true
	withTLS := &Client{Slot: 1, Minor: a.Minor, Owner: "host", Verifier: a.Verifier, usesTLS: true}
	stored := vfs.ClientRecord{Record: withTLS.encode(nil)}
	got := fmt.Sprintf("%x\n%x\n", migrant, stored.Record)
	want, err := os.ReadFile("../../testdata/golden/v7/client-migrant.txt")
	if err != nil || got != string(want) {
		t.Errorf("the format has changed (%v):\n%s", err, got)
	}
	if owner, _ := Describe(stored); owner != "host" || MigrantOf(recordOf(t, a)) != 0 {
		t.Error("a client with TLS has an unreadable record, or a migrant")
	}
}
