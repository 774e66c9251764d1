package state

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// restoredTableEntries returns the next front-end of a client that has an open for writing and a lock
// through it, and has restored both. The open's record has a seqid if recordedSeq is not 0.
func restoredTableEntries(t *testing.T, minor, recordedSeq uint32) (m *Manager, c *Client, opened, locked vfs.StateID) {
	t.Helper()
	m = enrolManager()
	c = enrolled(t, m, "a", minor)
	opened = m.NewOther(c, KindOpen, proto.ShareAccessBoth, []byte("o"), theFile, nil)
	locked = m.NewOther(c, KindLock, proto.ShareAccessBoth, []byte("p"), theFile, nil)
	m = failOver(t, m)
	c = m.Client(c.ID)
	m.Learn(c, &Lesson{File: theFile, States: []vfs.State{
		{Kind: vfs.StateOpen, Client: c.ID, Other: opened, Owner: []byte("o"), Access: proto.ShareAccessBoth, Seq: recordedSeq},
		{Kind: vfs.StateLock, Client: c.ID, Other: locked, Owner: append(opened[:], 'p')},
	}}, Stateid{})
	return m, c, opened, locked
}

// TestTableAdoptsClientSeqids presents the seqids 7, 20 and 10 of restored state. The server must adopt each
// higher one, except for an NFSv4.0 open that it has answered an OPEN for.
func TestTableAdoptsClientSeqids(t *testing.T) {
	for _, k := range []struct {
		minor          uint32
		reopened, lock bool
		want           proto.Status
	}{
		{0, false, false, proto.ErrOldStateid},
		{0, true, false, proto.OK},
		{0, true, true, proto.ErrOldStateid},
		{1, true, false, proto.ErrOldStateid},
	} {
		m, c, other, locked := restoredTableEntries(t, k.minor, 0)
		m.Test(c, Stateid{7, other})
		m.Test(c, Stateid{7, locked})
		if k.reopened {
			enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessBoth)
		}
		if k.lock {
			other = locked
		}
		higher := m.Test(c, Stateid{20, other})
		if lower := m.Test(c, Stateid{10, other}); higher != proto.OK || lower != k.want {
			t.Errorf("%+v: got %v and %v", k, higher, lower)
		}
	}
}

// TestTableKeepsRecordedSeqid restores an open whose record has the seqid 9. A request with an older
// seqid must not make the server forget that, whereas one with the recorded seqid settles the open's seqid.
func TestTableKeepsRecordedSeqid(t *testing.T) {
	m, c, opened, _ := restoredTableEntries(t, 1, 9)
	if _, st := m.PlanClose(c, Stateid{3, opened}, theFile); st != proto.ErrOldStateid {
		t.Errorf("an overtaken CLOSE yields %v", st)
	}
	m.Test(c, Stateid{9, opened})
	if st := m.Test(c, Stateid{8, opened}); st != proto.ErrOldStateid {
		t.Errorf("an older seqid yields %v", st)
	}
}

// TestTableAdvancesSeqids unlocks twice through a restored lock state. The seqid must skip 0, and must jump beyond
// all earlier ones if the client has not said which it has (RFC 8881 §8.2.2).
func TestTableAdvancesSeqids(t *testing.T) {
	for presented, first := range map[uint32]uint32{7: 8, math.MaxUint32: 1, 0: farSeq + 1} {
		m, c, _, locked := restoredTableEntries(t, 1, 0)
		l, st := m.LockFind(c, Stateid{presented, locked}, theFile)
		if st != proto.OK {
			t.Fatal(st)
		}
		for _, want := range []uint32{first, first + 1} {
			if sid, _ := m.Unlocked(l, 0, 9); sid.Seq != want {
				t.Errorf("after %d, got %d, want %d", presented, sid.Seq, want)
			}
		}
	}
}

// TestTableHidesUnconfirmedOpens checks that the stateid of an NFSv4.0 open is bad until OPEN_CONFIRM (RFC 7530 §16.18.5).
func TestTableHidesUnconfirmedOpens(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 0)
	sid, owner := openAs(t, m, c, "o", theFile.Ino)
	if _, st := m.CheckIO(c, sid, theFile, proto.ShareAccessRead, 0); st != proto.ErrBadStateid {
		t.Errorf("before the confirmation, got %v", st)
	}
	sid, _ = m.ConfirmOpen(owner, sid, theFile)
	if other, st := m.CheckIO(c, sid, theFile, proto.ShareAccessRead, 0); other || st != proto.OK {
		t.Errorf("after the confirmation, got %v and %v", other, st)
	}
}

// TestTableNoticesReopeningClients lets a client test one stateid after a failover. Only an open's stateid that the
// failover may have replaced shows that the client reopens files, and must delay a CLOSE that releases locks.
func TestTableNoticesReopeningClients(t *testing.T) {
	for name, want := range map[string]bool{
		"current open": false, "earlier open": true, "unknown open": true,
		"foreign open": false, "earlier lock": false, "unknown lock": false,
	} {
		m, c, _, _ := restoredTableEntries(t, 1, 0)
		opened := enrolledOpen(t, m, c, "o", another, proto.ShareAccessRead)
		enrolledLock(t, m, c, opened, another)
		issued := func(kind Kind, salt string) vfs.StateID {
			return m.NewOther(c, kind, proto.ShareAccessRead, []byte("o"), another, []byte(salt))
		}
		ids := map[string]vfs.StateID{
			"current open": opened.Other, "earlier open": issued(KindOpen, "earlier"), "unknown open": issued(KindOpen, "unknown"),
			"foreign open": {byte(KindOpen) << 4, 0, 9},
			"earlier lock": issued(KindLock, "earlier"), "unknown lock": issued(KindLock, "unknown"),
		}
		lock := vfs.State{Kind: vfs.StateLock, Client: c.ID, Other: ids["earlier lock"], Owner: opened.Other[:], Digest: vfs.LockOwner{1}}
		m.Learn(c, &Lesson{File: another, States: []vfs.State{lock}}, Stateid{Other: ids["earlier open"]})
		m.Test(c, Stateid{Other: ids[name]})
		if ch, st := m.PlanClose(c, opened, another); st != proto.OK || (ch.NotBefore != 0) != want {
			t.Errorf("after testing the %s, got %v and %+v", name, st, ch)
		}
	}
}

// TestTableKeepsLocksOfLostWrites refuses a write through an open that was restored as read-only. TEST_STATEID must
// then report the open as bad, so that the client reopens the file, but not its lock.
func TestTableKeepsLocksOfLostWrites(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	opened := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessBoth)
	m = failOver(t, m)
	c = m.Client(c.ID)
	m.Learn(c, &Lesson{File: theFile}, opened)
	_, locked := enrolledLock(t, m, c, opened, theFile)
	m.CheckIO(c, opened, theFile, proto.ShareAccessWrite, 0)
	if ofOpen, ofLock := m.Test(c, opened), m.Test(c, locked); ofOpen != proto.ErrBadStateid || ofLock != proto.OK {
		t.Errorf("the open is %v, and the lock is %v", ofOpen, ofLock)
	}
}
