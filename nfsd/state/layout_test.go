package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestLayoutsOutliveFailover checks that every client that was taken over may have layouts, unless it speaks NFSv4.0.
func TestLayoutsOutliveFailover(t *testing.T) {
	for minor, want := range map[uint32]bool{0: false, 1: true} {
		c := &Client{Minor: minor, loaded: true}
		if c.MayHaveLayout(proto.ShareAccessWrite) != want {
			t.Errorf("minor version %d: want %v", minor, want)
		}
	}
	if c := (&Client{Minor: 1}); c.MayHaveLayout(proto.ShareAccessWrite) {
		t.Error("a new client may have a layout")
	}
}

// TestLayoutReadsByUnrecordedStateid checks which stateids let a client read through a layout without a record: read-only
// opens and delegations, locks in snapshots, and sealed delegations under the seal in force.
func TestLayoutReadsByUnrecordedStateid(t *testing.T) {
	const read = proto.ShareAccessRead
	m, a, _ := delegationHolders(t)
	issue := func(kind Kind, access uint32, f vfs.File) Stateid {
		return Stateid{1, m.NewOther(a, kind, access, nil, f, nil)}
	}
	snapshot, sealed := theFile.At(3), grantUnderSeal(t, m, a, theFile).Stateid()
	for name, c := range map[string]struct {
		sid  Stateid
		file vfs.File
		seal vfs.SealID
		want bool
	}{
		"open for reading":          {issue(KindOpen, read, theFile), theFile, treeSeal, true},
		"open for writing":          {issue(KindOpen, both, theFile), theFile, treeSeal, false},
		"read delegation":           {issue(KindDelegation, read, theFile), theFile, treeSeal, true},
		"lock":                      {issue(KindLock, read, theFile), theFile, treeSeal, false},
		"lock in a snapshot":        {issue(KindLock, read, snapshot), snapshot, treeSeal, true},
		"creation, in a snapshot":   {issue(KindCreate, read, snapshot), snapshot, treeSeal, false},
		"sealed delegation":         {sealed, theFile, treeSeal, true},
		"delegation of an old seal": {sealed, theFile, vfs.SealID{Volume: 1, Index: treeSeal.Index + 1}, false},
	} {
		got := m.IssuedForReading(a.ID, c.sid, c.file, vfs.File{}, c.seal)
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestLayoutIOByRecordedStateid checks a stateid against the records of a file. Every state of the client but a copy allows
// reading. Writing needs a delegation, an open for writing, or a lock beside such a state of the same client.
func TestLayoutIOByRecordedStateid(t *testing.T) {
	const client, ok, mode, bad = 4, proto.OK, proto.ErrOpenmode, proto.ErrBadStateid
	sid := Stateid{1, vfs.StateID{1}}
	presented := func(kind vfs.StateKind, access uint8) vfs.State {
		return vfs.State{Other: sid.Other, Kind: kind, Client: client, Access: access}
	}
	writer := func(id uint64) vfs.State {
		return vfs.State{Other: vfs.StateID{2}, Kind: vfs.StateOpen, Client: id, Access: vfs.ShareWrite}
	}
	for name, c := range map[string]struct {
		states      []vfs.State
		read, write proto.Status
	}{
		"open for writing":             {[]vfs.State{presented(vfs.StateOpen, vfs.ShareWrite)}, ok, ok},
		"reader beside a writer":       {[]vfs.State{presented(vfs.StateOpen, vfs.ShareRead), writer(client)}, ok, mode},
		"delegation":                   {[]vfs.State{presented(vfs.StateDelegation, vfs.ShareWrite)}, ok, ok},
		"copy":                         {[]vfs.State{presented(vfs.StateCopy, vfs.ShareWrite)}, bad, bad},
		"open of another client":       {[]vfs.State{{Other: sid.Other, Client: client + 1, Access: vfs.ShareWrite}}, bad, bad},
		"lock alone":                   {[]vfs.State{presented(vfs.StateLock, vfs.ShareWrite)}, ok, mode},
		"lock beside a writer":         {[]vfs.State{presented(vfs.StateLock, 0), writer(client)}, ok, ok},
		"lock beside a foreign writer": {[]vfs.State{presented(vfs.StateLock, 0), writer(client + 1)}, ok, mode},
	} {
		read := CheckRecorded(c.states, client, sid, proto.ShareAccessRead)
		write := CheckRecorded(c.states, client, sid, proto.ShareAccessWrite)
		if read != c.read || write != c.write {
			t.Errorf("%s: got %v for reading and %v for writing, want %v and %v", name, read, write, c.read, c.write)
		}
	}
}

// TestLayoutClientAmongOtherRecords looks for a client among the records of another identity. It must skip corrupt records,
// and those of another minor version, owner or incarnation.
func TestLayoutClientAmongOtherRecords(t *testing.T) {
	record := func(id uint64, minor uint32, owner string, verifier uint64) vfs.ClientRecord {
		c := &Client{Slot: 1, Minor: minor, Owner: owner, Verifier: verifier}
		return vfs.ClientRecord{ID: id, Record: c.encode(nil)}
	}
	all := []vfs.ClientRecord{{ID: 1}, record(2, 1, "a", 9), record(3, 2, "b", 9), record(4, 2, "a", 8), record(5, 2, "a", 9)}
	c := &Client{Minor: 2, Owner: "a", Verifier: 9}
	got := c.IDAmong(all)
	if got != 5 {
		t.Errorf("got the id %d, want 5", got)
	}
}
