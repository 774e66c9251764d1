package state

import (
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

// TestUnclaimed checks that an open is unclaimed only a lease after a takeover, if its client has been
// in contact and has not used it.
func TestUnclaimed(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	other := m.NewOther(c, KindOpen, proto.ShareAccessWrite, []byte("o"), theFile, nil)
	expect := func(when string, now cluster.Time, want bool) {
		t.Helper()
		if got := m.Unclaimed(c, other, now); got != want {
			t.Errorf("%s: got %t", when, got)
		}
	}
	lease := max(m.cfg.Lease, minUnclaimed)
	c.Renew(lease)
	expect("without a takeover", lease, false)
	c.loaded = true
	expect("too early", lease-1, false)
	expect("unused", lease, true)
	c.Renew(0)
	expect("with a silent client", lease, false)
	c.Renew(lease)
	record := vfs.State{Other: other, Kind: vfs.StateOpen, Client: c.ID, Access: vfs.ShareWrite, Owner: []byte("o")}
	m.Learn(c, &Lesson{File: theFile, States: []vfs.State{record}}, Stateid{})
	expect("restored along with another open", lease, true)
	m.CheckIO(c, Stateid{Other: other}, theFile, proto.ShareAccessWrite, 0)
	expect("after a write", lease, false)
}
