package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A deleted volume takes with it what clients hold there, and nothing else: their sessions
// stay, and what they hold in other volumes. Of a delegation the client hears that it has
// ended, for it would ask nobody before it uses it.
func TestDropVolume(t *testing.T) {
	m := delegating()
	c, s := confirm(t, m, 0, "a")
	there, gone := vfs.File{Volume: 1, Ino: 5}, vfs.File{Volume: 2, Ino: 5}
	var opens, locks []Stateid
	for _, f := range []vfs.File{there, gone} {
		o, st := open(m, c, "o", f, 3, 1)
		if st != proto.OK {
			t.Fatal(st)
		}
		l, st := m.LockOpen(c, &LockArgs{Open: o, File: f, Owner: []byte("p"), Digest: vfs.LockOwner{1}, Write: true})
		if st != proto.OK {
			t.Fatal(st)
		}
		sid, st := m.Locked(l, 0, 9)
		if st != proto.OK {
			t.Fatal(st)
		}
		opens, locks = append(opens, o), append(locks, sid)
	}
	if d, why := delegate(m, c, vfs.File{Volume: 2, Ino: 6}, 0); d == nil {
		t.Fatal(why)
	}

	m.DropVolume(2)
	for _, sid := range []Stateid{opens[0], locks[0]} {
		if st := m.Test(c, sid); st != proto.OK {
			t.Errorf("a stateid of another volume: %v", st)
		}
	}
	for _, sid := range []Stateid{opens[1], locks[1]} {
		if st := m.Test(c, sid); st != proto.ErrBadStateid {
			t.Errorf("a stateid of the deleted volume: %v", st)
		}
	}
	if m.Session(&s.ID) == nil || !c.Revoked() || m.Delegated() {
		t.Error("the client lost its session, or does not hear of its delegation")
	}

	b, bs := confirm(t, m, 0, "b")
	if _, st := open(m, b, "o", gone, 1, 0); st != proto.OK {
		t.Errorf("its deny mode is there, should the volume come back: %v", st)
	}
	// A client with nothing else can go, and what is recorded of it is released then.
	m.DropVolume(2)
	m.DestroySession(&bs.ID)
	left, st := m.DestroyClientid(b.ID)
	if st != proto.OK || len(left) != 1 || left[0].Client != b.ID || len(left[0].Files) > 0 {
		t.Errorf("%+v, %v", left, st)
	}
}

func TestSnapshotLocks(t *testing.T) {
	m := delegating()
	m.cfg.MaxHoldings = 6
	c, _ := confirm(t, m, 0, "a")
	var l *Lock
	for _, f := range []vfs.File{{Volume: 1, Ino: 5, Snapshot: 1}, {Volume: 2, Ino: 5}, {Volume: 2, Ino: 5, Snapshot: 1}} {
		o, st := open(m, c, "o", f, proto.ShareAccessRead, 0)
		if st == proto.OK {
			l, st = m.LockOpen(c, &LockArgs{Open: o, File: f, Owner: []byte("p"), Digest: vfs.LockOwner{1}})
		}
		if st == proto.OK {
			_, st = m.Locked(l, 0, 9)
		}
		if st != proto.OK {
			t.Fatal(st)
		}
	}
	if n := m.SnapshotLocks(2); n != 1 {
		t.Errorf("got %d locks, want 1", n)
	}
	if _, st := m.Unlocked(l, 0, 9); st != proto.OK || m.SnapshotLocks(2) != 0 {
		t.Errorf("a released lock counts: %v", st)
	}
}

// An NFSv4.0 open-owner returns with its volume, and has used sequence ids elsewhere meanwhile.
func TestDropVolumeForgetsOwners(t *testing.T) {
	m := delegating()
	c := client40(t, m, "a")
	_, o := openAs(t, m, c, "o", 5)
	o.Uses(1)
	o.Confirm()
	o.Record(proto.OpOpen, 1, Reply{})
	for _, x := range []struct {
		dropped vfs.VolumeID
		users   int
		want    Verdict
	}{{2, 0, BadSeqid}, {1, 1, BadSeqid}, {1, 0, Execute}} {
		o.users = x.users
		m.DropVolume(x.dropped)
		if o, st := m.OpenOwner(c, []byte("o"), 0); st != proto.OK || o.Check(proto.OpOpen, 9) != x.want {
			t.Errorf("after dropping volume %d: got %v, or another verdict than %v", x.dropped, st, x.want)
		}
	}
}

// TestDropVolumeFreesHoldings drops one of two volumes. The client's locks there must no longer count
// against its limit, and its delegation in the other volume must stay.
func TestDropVolumeFreesHoldings(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	l, _ := enrolledLock(t, m, c, enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessRead), theFile)
	d, _ := delegate(m, c, vfs.File{Volume: 2, Ino: 5}, 0)
	m.DropVolume(theFile.Volume)
	m.cfg.MaxHoldings = 1
	if _, st := m.Unlocked(l, 0, 9); st != proto.ErrBadStateid || m.Full(c) || m.Test(c, d.Stateid()) != proto.OK {
		t.Errorf("the lock yields %v, the client is full: %v, and the delegation is %v", st, m.Full(c), m.Test(c, d.Stateid()))
	}
}

// TestDropVolumeSparesOtherOwners drops a volume under an NFSv4.0 client that was taken over. Only owners whose last
// open was there, and that have none elsewhere, must be forgotten, and only unconfirmed opens there must be cancelled.
func TestDropVolumeSparesOtherOwners(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 0)
	m = failOver(t, m)
	c = m.Client(c.ID)
	elsewhere := vfs.File{Volume: 2, Ino: 5}
	owners := map[string]*Owner{}
	for name, volume := range map[string]vfs.VolumeID{"there": 1, "also elsewhere": 1, "elsewhere": 2} {
		o, _ := m.OpenOwner(c, []byte(name), 0)
		o.Uses(volume)
		o.Leave()
		owners[name] = o
	}
	closed := enrolledOpen(t, m, c, "there", theFile, proto.ShareAccessRead)
	m.Close(c, closed, theFile)
	owners["there"].Closed(closed)
	held := enrolledOpen(t, m, c, "also elsewhere", elsewhere, proto.ShareAccessRead)
	owners["also elsewhere"].confirmed, owners["elsewhere"].confirmed = false, false
	m.Opened(owners["also elsewhere"], held)
	m.Opened(owners["elsewhere"], enrolledOpen(t, m, c, "elsewhere", theFile, proto.ShareAccessRead))

	m.DropVolume(1)
	if _, st := m.OwnerOf(c, closed, 0); st != Unknown {
		t.Errorf("a retransmitted CLOSE yields %v", st)
	}
	if m.GivenTo(c, held, elsewhere, 0) != owners["also elsewhere"] {
		t.Error("an owner that stays is not found by its stateid")
	}
	for name, old := range owners {
		o, _ := m.OpenOwner(c, []byte(name), 0)
		if _, _, pending := o.Pending(); (o == old) != (name != "there") || pending != (name == "also elsewhere") {
			t.Errorf("the owner %q is kept: %v, and has an unconfirmed open: %v", name, o == old, pending)
		}
	}
}

// TestRecallVolumeCountsItsDelegations recalls a volume in which a client has a plain, a sealed and a revoked
// delegation. The first two must be recalled and counted, and a delegation in another volume must not.
func TestRecallVolumeCountsItsDelegations(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	delegate(m, c, another, 0)
	m.DropVolume(1)
	plain, _ := delegate(m, c, theFile, 0)
	sealed := enrolledSealed(t, m, c, vfs.File{Volume: 1, Ino: 7})
	elsewhere, _ := delegate(m, c, vfs.File{Volume: 2, Ino: 5}, 0)
	outstanding := m.RecallVolume(1, 0)
	m.Recalls(0)
	if outstanding != 2 || !plain.Recalled() || !sealed.Recalled() || elsewhere.Recalled() {
		t.Errorf("%d are outstanding; recalled: %v, %v and %v", outstanding, plain.Recalled(), sealed.Recalled(), elsewhere.Recalled())
	}
}

// TestSnapshotLocksAreCounted checks that a lock in a snapshot counts for its own volume, also in NFSv4.1.
func TestSnapshotLocksAreCounted(t *testing.T) {
	f, m := vfs.File{Volume: 1, Ino: 5, Snapshot: 1}, enrolManager()
	c := enrolled(t, m, "a", 1)
	enrolledLock(t, m, c, enrolledOpen(t, m, c, "o", f, proto.ShareAccessRead), f)
	if own, other := m.SnapshotLocks(1), m.SnapshotLocks(2); own != 1 || other != 0 {
		t.Errorf("got %d locks in the volume and %d in another, want 1 and 0", own, other)
	}
}
