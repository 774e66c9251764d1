package state

import (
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
