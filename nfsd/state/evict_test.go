package state

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestDescribeClientRecords reads the name and address from the records of both kinds of client, and from an unreadable record.
func TestDescribeClientRecords(t *testing.T) {
	m := enrolManager()
	for _, k := range []struct {
		record      vfs.ClientRecord
		owner, peer string
	}{
		{enrolledRecord(enrolled(t, m, "a", 0)), "a", "192.0.2.1"},
		{enrolledRecord(&Client{Slot: 1, Minor: 1, Owner: "b", Peer: "192.0.2.1"}), "b", "192.0.2.1"},
		{vfs.ClientRecord{}, "", ""},
	} {
		owner, peer := Describe(k.record)
		if owner != k.owner || peer != k.peer {
			t.Errorf("got %q and %q, want %+v", owner, peer, k)
		}
	}
}
