package state

import (
	"reflect"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// The bits of a share access or of a deny mode.
const (
	modeR  uint32 = proto.ShareAccessRead
	modeW  uint32 = proto.ShareAccessWrite
	modeRW uint32 = proto.ShareAccessBoth
)

// These owners have the same hash under the client of an openRig.
const twinOwnerA, twinOwnerB = "twin 2946", "twin 5509"

// A sharePair is a share access and a deny mode.
type sharePair struct{ access, deny uint32 }

// A rigKind says how the client of an openRig continues its stateids after a failover.
type rigKind int

const (
	rigV40    rigKind = iota // NFSv4.0
	rigV41                   // NFSv4.1, with the stateids of releases before 0.3, whose records have no seqids
	rigSeqids                // NFSv4.1, with seqids in the records
)

// An openRig drives the opens and locks of one client on one file, as the front-end does.
type openRig struct {
	t        *testing.T
	kind     rigKind
	m        *Manager
	c        *Client
	file     vfs.File
	requests *uint16 // the number of stateids derived so far
}

func newOpenRig(t *testing.T, kind rigKind) *openRig {
	t.Helper()
	r := &openRig{t: t, kind: kind, m: newManager(), file: vfs.File{Volume: 2, Ino: 5, Gen: 7}, requests: new(uint16)}
	r.m.cfg.Extend = ExtendV40
	if kind == rigV40 {
		r.c = client40(t, r.m, "host")
		return r
	}
	return r.withClient("host")
}

// loadedOpenRig returns a rig whose client has been taken over, and has nothing restored yet.
func loadedOpenRig(t *testing.T, kind rigKind) *openRig {
	t.Helper()
	r := newOpenRig(t, kind)
	m := successor(r.m)
	if err := m.Load(0, records(t, r.m)); err != nil {
		t.Fatal(err)
	}
	r.m, r.c = m, m.Client(r.c.ID)
	return r
}

// withClient returns the rig of a new NFSv4.1 client of the same Manager.
func (r openRig) withClient(name string) *openRig {
	r.t.Helper()
	x, _, st := r.m.ExchangeID(0, ExchangeArgs{Owner: []byte(name), Verifier: 1, Minor: 1})
	r.ok("EXCHANGE_ID", st)
	session, _ := r.m.CreateSession(0, CreateSessionArgs{ClientID: x.ClientID, Sequence: x.Sequence, Fore: asks})
	r.ok("CREATE_SESSION", session.Status)
	r.c = r.m.Client(x.ClientID)
	return &r
}

// withFile returns the rig of the same client for another file.
func (r openRig) withFile(volume vfs.VolumeID, ino vfs.Ino) *openRig {
	r.file = vfs.File{Volume: volume, Ino: ino}
	return &r
}

// loseVolume makes the client lose an open with a deleted volume, which must not affect its other state.
func (r *openRig) loseVolume() {
	r.withFile(99, 1).open("lost", modeR, 0)
	r.m.DropVolume(99)
}

func (r *openRig) expire() { r.m.ExpireClient(r.c.ID, r.m.cfg.Lease+1) }

func (r *openRig) ok(what string, st proto.Status) {
	r.t.Helper()
	if st != proto.OK {
		r.t.Fatalf("%s: %v", what, st)
	}
}

func rigWant[T any](r *openRig, what string, got, want T) {
	r.t.Helper()
	if !reflect.DeepEqual(got, want) {
		r.t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

// wantIDs compares a list of stateids, in any order.
func (r *openRig) wantIDs(what string, got []vfs.StateID, want ...vfs.StateID) {
	r.t.Helper()
	order := func(a, b vfs.StateID) int { return slices.Compare(a[:], b[:]) }
	rigWant(r, what, slices.SortedFunc(slices.Values(got), order), slices.SortedFunc(slices.Values(want), order))
}

func (r *openRig) newSalt() []byte {
	*r.requests++
	return []byte{byte(*r.requests >> 8), byte(*r.requests)}
}

// request returns the arguments of a new OPEN.
func (r *openRig) request(owner string, access, deny uint32) OpenArgs {
	other := r.m.NewOther(r.c, KindOpen, access, []byte(owner), r.file, r.newSalt())
	if r.kind == rigV41 {
		other = r.m.newOther(r.c, other[0]&^flagSeqRecorded, []byte(owner), r.file, r.newSalt())
	}
	return OpenArgs{Owner: []byte(owner), File: r.file, Access: access, Deny: deny, Other: other}
}

// An openOutcome is the result of both steps of an OPEN.
type openOutcome struct {
	Opened
	record vfs.State
	stored bool
}

// run executes an OPEN that must succeed.
func (r *openRig) run(a OpenArgs) (out openOutcome) {
	r.t.Helper()
	var st proto.Status
	out.record, out.stored, st = r.m.PlanOpen(r.c, &a)
	r.ok("PlanOpen", st)
	out.Opened, st = r.m.Open(r.c, &a, out.stored)
	r.ok("Open", st)
	return out
}

func (r *openRig) open(owner string, access, deny uint32) Stateid {
	r.t.Helper()
	return r.run(r.request(owner, access, deny)).Stateid
}

// plan returns the status with which an OPEN is planned.
func (r *openRig) plan(a OpenArgs) proto.Status {
	_, _, st := r.m.PlanOpen(r.c, &a)
	return st
}

func (r *openRig) planClose(sid Stateid) Change {
	r.t.Helper()
	ch, st := r.m.PlanClose(r.c, sid, r.file)
	r.ok("PlanClose", st)
	return ch
}

func (r *openRig) close(sid Stateid) {
	r.t.Helper()
	r.ok("Close", r.m.Close(r.c, sid, r.file))
}

// downgrade executes an OPEN_DOWNGRADE that must succeed.
func (r *openRig) downgrade(sid Stateid, access, deny uint32) (Stateid, Change) {
	r.t.Helper()
	ch, st := r.m.PlanDowngrade(r.c, sid, r.file, access, deny)
	r.ok("PlanDowngrade", st)
	sid, st = r.m.Downgrade(r.c, sid, r.file, access, deny, ch.Put != nil)
	r.ok("Downgrade", st)
	return sid, ch
}

// use returns the status of a READ or WRITE.
func (r *openRig) use(sid Stateid, access uint32) proto.Status {
	_, st := r.m.CheckIO(r.c, sid, r.file, access, 0)
	return st
}

// reserved returns the access and the deny modes with which a new open of the file would conflict.
func (r *openRig) reserved() (p sharePair) {
	for _, bit := range []uint32{modeR, modeW} {
		denying, accessing := r.m.shares.check(r.file, 0, 0, 0, bit), r.m.shares.check(r.file, 0, 0, bit, 0)
		if denying != proto.OK {
			p.access |= bit
		}
		if accessing != proto.OK {
			p.deny |= bit
		}
	}
	return p
}

// stored returns what the Manager takes to be recorded under the current stateid of an owner's open.
func (r *openRig) stored(owner string, other vfs.StateID) (sharePair, issue) {
	s, _ := r.m.Undo(r.c, []byte(owner), r.file, vfs.State{Other: other})
	return sharePair{uint32(s.Access), uint32(s.Deny)}, issue{s.Seq, s.Request}
}

// current returns the current stateid of the state that other refers to.
func (r *openRig) current(other vfs.StateID) vfs.StateID { return r.m.table.get(other).other }

func (r *openRig) knows(other vfs.StateID) bool { return r.m.table.get(other) != nil }

// recordOf returns the record that the first OPEN of a file stores, with a given seqid.
func (r *openRig) recordOf(a OpenArgs, last issue) vfs.State {
	return vfs.State{
		Other: a.Other, Kind: vfs.StateOpen, Client: r.c.ID, Access: uint8(a.Access), Deny: uint8(a.Deny), Owner: a.Owner,
		Seq: last.seq, Request: last.request,
	}
}

func (r *openRig) learn(states ...vfs.State) (opens int) {
	return r.m.Learn(r.c, &Lesson{File: r.file, States: states}, Stateid{})
}

// restore restores an open from its record, and returns its stateid with seqid 0.
func (r *openRig) restore(owner string, access, deny uint32, last issue) Stateid {
	a := r.request(owner, access, deny)
	r.learn(r.recordOf(a, last))
	return Stateid{Other: a.Other}
}

// revive restores a read-only open from its stateid, and returns that with seqid 0.
func (r *openRig) revive(owner string) Stateid {
	sid := Stateid{Other: r.request(owner, modeR, 0).Other}
	r.m.Learn(r.c, &Lesson{File: r.file}, sid)
	return sid
}

func rigDigest(owner string) (digest vfs.LockOwner) {
	copy(digest[:], owner)
	return digest
}

// lockRequest returns the arguments of a new LOCK for a read lock, which names the open.
func (r *openRig) lockRequest(open Stateid, owner string) LockArgs {
	return LockArgs{Open: open, File: r.file, Owner: []byte(owner), Digest: rigDigest(owner), Salt: r.newSalt()}
}

// lockRecordOf returns the record that the first LOCK of an owner stores.
func (r *openRig) lockRecordOf(a LockArgs) vfs.State {
	access := otherAccess(a.Open.Other)
	return vfs.State{
		Other: r.m.NewOther(r.c, KindLock, access, a.Owner, r.file, a.Salt), Kind: vfs.StateLock, Client: r.c.ID,
		Access: uint8(access), Owner: slices.Concat(a.Open.Other[:], a.Owner), Digest: a.Digest,
	}
}

// restoreLock restores the lock state that a LOCK has created, and returns its stateid with seqid 0.
func (r *openRig) restoreLock(a LockArgs, held ...span) Stateid {
	record := r.lockRecordOf(a)
	r.m.Learn(r.c, &Lesson{File: r.file, States: []vfs.State{record}, Locks: r.ranges(string(a.Owner), held...)}, Stateid{})
	return Stateid{Other: record.Other}
}

// ranges returns an owner's spans as the file system has them.
func (r *openRig) ranges(owner string, held ...span) (locks []vfs.Lock) {
	for _, s := range held {
		locks = append(locks, vfs.Lock{Owner: rigDigest(owner), Client: r.c.ID, Start: s.start, End: s.end})
	}
	return locks
}

func (r *openRig) beginLock(a LockArgs) *Lock {
	r.t.Helper()
	l, st := r.m.LockOpen(r.c, &a)
	r.ok("LockOpen", st)
	return l
}

func (r *openRig) grantLock(l *Lock, s span) Stateid {
	r.t.Helper()
	sid, st := r.m.Locked(l, s.start, s.end)
	r.ok("Locked", st)
	return sid
}

func (r *openRig) lock(open Stateid, owner string, s span) Stateid {
	r.t.Helper()
	return r.grantLock(r.beginLock(r.lockRequest(open, owner)), s)
}

func (r *openRig) unlock(sid Stateid, s span) Stateid {
	r.t.Helper()
	l, st := r.m.LockFind(r.c, sid, r.file)
	r.ok("LockFind", st)
	sid, st = r.m.Unlocked(l, s.start, s.end)
	r.ok("Unlocked", st)
	return sid
}

// free executes a FREE_STATEID that must succeed, and returns the records to delete.
func (r *openRig) free(sid Stateid) []vfs.StateID {
	r.t.Helper()
	f, drop, st := r.m.Free(r.c, sid)
	r.ok("Free", st)
	rigWant(r, "the file of the freed state", f, r.file)
	return drop
}
