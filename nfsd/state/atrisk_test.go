package state

import (
	"encoding/binary"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestGoldenVolumeList reads the record of a Linux client that lists two volumes.
func TestGoldenVolumeList(t *testing.T) {
	text, err := os.ReadFile("../../testdata/golden/v7/client-unrelayed.txt")
	if err != nil {
		t.Fatal(err)
	}
	record, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if peer := PeerAtRisk(vfs.ClientRecord{Record: record}); peer != "192.0.2.1" {
		t.Errorf("got the address %q", peer)
	}
}

// TestPeerAtRisk checks for which clients a move waits, also after the next front-end has stored their records again.
func TestPeerAtRisk(t *testing.T) {
	for c, want := range map[*Client]bool{
		{Minor: 0, Owner: "Linux NFSv4.0 host"}:   true,
		{Minor: 2, Owner: "Linux NFSv4.2 host"}:   true,
		{Minor: 2, Owner: "staying", stays: true}: true,
		{Minor: 2, Owner: "following"}:            false,
	} {
		c.Slot, c.Peer = 1, "192.0.2.1"
		loaded, _, _, err := decode(0, c.encode(nil))
		if err != nil {
			t.Fatal(err)
		}
		if peer := PeerAtRisk(vfs.ClientRecord{Record: loaded.encode(nil)}); (peer != "") != want {
			t.Errorf("%s: got the address %q", c.Owner, peer)
		}
	}
}

// TestGoldenSourcesAndTransport reads a record whose sessions have a source, and that of a client with TLS.
// The first must be stored again at the next chance, without its sources.
func TestGoldenSourcesAndTransport(t *testing.T) {
	record, err := os.ReadFile("../../testdata/golden/v7/client.record")
	if err != nil {
		t.Fatal(err)
	}
	m := newManager()
	if err := m.Load(0, []vfs.ClientRecord{{ID: 1, Record: record}}); err != nil {
		t.Fatal(err)
	}
	again, changed := m.Record(1)
	if len(m.Client(1).sessions) == 0 || !changed || binary.BigEndian.Uint32(again.Bytes)&recordSources != 0 {
		t.Errorf("the client has %d sessions, and its record (changed: %t) is %x", len(m.Client(1).sessions), changed, again.Bytes)
	}

	text, err := os.ReadFile("../../testdata/golden/v7/client-migrant.txt")
	if err != nil {
		t.Fatal(err)
	}
	if record, err = hex.DecodeString(strings.Fields(string(text))[1]); err != nil {
		t.Fatal(err)
	}
	if owner, _ := Describe(vfs.ClientRecord{Record: record}); owner != "host" {
		t.Errorf("the client with TLS has the name %q", owner)
	}
}
