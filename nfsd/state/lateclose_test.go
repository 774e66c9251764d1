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
		"nothing":              func(*Client, *Open) {},
		"a deny mode":          func(_ *Client, o *Open) { o.deny = proto.ShareDenyRead },
		"no record":            func(_ *Client, o *Open) { o.with = 0 },
		"a recorded deny mode": func(_ *Client, o *Open) { o.without = proto.ShareDenyRead },
		"an earlier stateid":   func(_ *Client, o *Open) { o.before = []earlier{{}} },
		"a lock state":         func(_ *Client, o *Open) { o.locked = true },
		"write delegations":    func(c *Client, _ *Open) { c.DelegatingRecorded(true) },
		"a layout":             func(c *Client, _ *Open) { c.NoteLayout(proto.ShareAccessRead) },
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

// TestLateCloseMatchesRecord plans the CLOSE of an open that has been upgraded. The proof must name the file, the client and
// the latest record of the open. The proof of a first seqid must end only a record that has no later seqid.
func TestLateCloseMatchesRecord(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	first := r.planClose(r.open("o", modeW, 0)).Proof
	out := r.run(r.request("o", modeRW, 0))
	rigWant(r, "the proof", r.planClose(out.Stateid).Proof, LateClose{
		Volume: r.file.Volume, Ino: r.file.Ino, Gen: r.file.Gen, Client: r.c.ID, Epoch: r.m.cfg.Epoch,
		Other: out.record.Other, Seq: 2, Request: out.record.Request,
	})
	rigWant(r, "the first proof ends a record without a seqid", first.Ends(first.Other, 0, 0), true)
	rigWant(r, "the first proof ends the later record", first.Ends(first.Other, out.record.Seq, out.record.Request), false)
}

// TestLockStateIsPerFile checks that a lock state counts for its own file alone, from the start of its first LOCK.
func TestLockStateIsPerFile(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	r.beginLock(r.lockRequest(r.open("o", modeRW, 0), "p"))
	rigWant(r, "a lock state of the file", r.c.HasLockState(r.file), true)
	rigWant(r, "a lock state of another file", r.c.HasLockState(r.withFile(2, 6).file), false)
}

// TestForgetOpenNeedsItsClientAndFile checks that an open is dropped only for its own client, file and stateid,
// and that nothing of the open remains then.
func TestForgetOpenNeedsItsClientAndFile(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	other := r.open("o", modeW, 0).Other
	rigWant(r, "an unknown stateid", r.m.ForgetOpen(r.c, r.file, vfs.StateID{1}), false)
	rigWant(r, "another client", r.m.ForgetOpen(r.withClient("other").c, r.file, other), false)
	rigWant(r, "another file", r.m.ForgetOpen(r.c, r.withFile(2, 6).file, other), false)
	rigWant(r, "the open", r.m.ForgetOpen(r.c, r.file, other), true)
	rigWant(r, "the reserved modes", r.reserved(), sharePair{})
	rigWant(r, "the client's opens", len(r.c.opens), 0)
}
