package state

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestOnlyPlainOpensMayBeClosed checks that only the record of a plain open for writing, with a recorded seqid, can outlast its CLOSE.
func TestOnlyPlainOpensMayBeClosed(t *testing.T) {
	for name, change := range map[string]func(*vfs.State){
		"nothing":    func(*vfs.State) {},
		"the kind":   func(s *vfs.State) { s.Kind = vfs.StateLock },
		"the deny":   func(s *vfs.State) { s.Deny = vfs.ShareRead },
		"the access": func(s *vfs.State) { s.Access = vfs.ShareRead },
		"the client": func(s *vfs.State) { s.Client = cluster.FirstNLMClient },
		"the flag":   func(s *vfs.State) { s.Other = vfs.StateID{} },
	} {
		s := vfs.State{Kind: vfs.StateOpen, Access: vfs.ShareWrite, Client: 1, Other: vfs.StateID{flagSeqRecorded}}
		change(&s)
		if got := MayBeClosed(&s); got != (name == "nothing") {
			t.Errorf("with %s changed, got %v", name, got)
		}
	}
}

// TestWhichClosesAreLate plans the CLOSE of an open for writing. Its reply may precede the deletion of its record
// only if the open is plain, and the client has only ordinary state.
func TestWhichClosesAreLate(t *testing.T) {
	for name, change := range map[string]func(*Client, *Open){
		"nothing":                 func(*Client, *Open) {},
		"a deny mode":             func(_ *Client, o *Open) { o.deny = proto.ShareDenyRead },
		"no record":               func(_ *Client, o *Open) { o.with = 0 },
		"a recorded deny mode":    func(_ *Client, o *Open) { o.without = proto.ShareDenyRead },
		"an earlier stateid":      func(_ *Client, o *Open) { o.before = []earlier{{}} },
		"a lock state":            func(_ *Client, o *Open) { o.locked = true },
		"write delegations":       func(c *Client, _ *Open) { c.DelegatingRecorded(true) },
		"a layout":                func(c *Client, _ *Open) { c.NoteLayout(proto.ShareAccessRead) },
		"state from another pool": func(c *Client, _ *Open) { c.NoteFormerIDs([]uint64{9}) },
	} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		sid := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessWrite)
		change(c, m.table.get(sid.Other).open)
		if ch, st := m.PlanClose(c, sid, theFile); st != proto.OK || ch.Late != (name == "nothing") {
			t.Errorf("with %s, got %v and %+v", name, st, ch)
		}
	}
}

// TestGoldenLateClose reads what a witness has stored, and checks which records it ends.
func TestGoldenLateClose(t *testing.T) {
	text, err := os.ReadFile("../../testdata/golden/v11/late-close.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got LateClose
	if err := binary.Read(hex.NewDecoder(bytes.NewReader(text)), binary.BigEndian, &got); err != nil {
		t.Fatal(err)
	}
	other := vfs.StateID{6}
	if want := (LateClose{Volume: 1, Ino: 2, Gen: 3, Client: 4, Epoch: 5, Other: other, Seq: 7, Request: 8}); got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	if !got.Ends(other, 7, 8) {
		t.Error("the close does not end its own record")
	}
	if got.Ends(vfs.StateID{9}, 7, 8) || got.Ends(other, 8, 8) || got.Ends(other, 7, 9) || got.Ends(other, 0, 0) {
		t.Error("the close ends the record of another OPEN")
	}
}
