package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestLearnRestoresOnce presents the records of an open and of a lock. A live client that was taken over must get them once,
// however often they are presented, and no other client must get them.
func TestLearnRestoresOnce(t *testing.T) {
	fresh, expired, r := newOpenRig(t, rigV41), loadedOpenRig(t, rigV41), loadedOpenRig(t, rigV41)
	expired.expire()
	r.loseVolume()
	a := r.request("o", modeRW, 0)
	open, lock := r.recordOf(a, issue{}), r.lockRecordOf(r.lockRequest(Stateid{Other: a.Other}, ""))
	rigWant(r, "the opens of a client that was not taken over", fresh.learn(open, lock), 0)
	rigWant(r, "the opens of an expired client", expired.learn(open, lock), 0)
	rigWant(r, "the opens at first", r.learn(open, lock), 1)
	rigWant(r, "the opens at the second time", r.learn(open, lock), 0)
	rigWant(r, "the reserved modes", r.reserved(), sharePair{modeRW, 0})
	r.wantIDs("the records", r.planClose(Stateid{Other: a.Other}).Drop, lock.Other, open.Other)
}

// TestLearnMergesRecordsOfOneOwner restores two records of one owner, of which the second may lack the owner's name. They must
// make one open with the modes of both, and its CLOSE must delete both and release all modes.
func TestLearnMergesRecordsOfOneOwner(t *testing.T) {
	for _, k := range []struct {
		first, later sharePair
		owner        []byte
	}{
		{sharePair{modeW, 0}, sharePair{modeR, modeW}, []byte("o")},
		{sharePair{modeR, modeW}, sharePair{modeW, 0}, nil},
		{sharePair{modeW, modeR}, sharePair{modeW, 0}, nil},
	} {
		r := loadedOpenRig(t, rigV41)
		first := r.recordOf(r.request("o", k.first.access, k.first.deny), issue{})
		later := r.recordOf(r.request("o", k.later.access, k.later.deny), issue{})
		later.Owner = k.owner
		rigWant(r, "the opens", r.learn(first, later), 1)
		rigWant(r, "the reserved modes", r.reserved(), k.first.union(k.later))
		sid := Stateid{Other: later.Other}
		r.wantIDs("the records", r.planClose(sid).Drop, first.Other, later.Other)
		r.close(sid)
		rigWant(r, "the indexed files after CLOSE", len(r.m.shares.shards[r.m.shares.shard(r.file)].m), 0)
	}
}

// TestLearnRevivesOnlyReaders presents stateids without records. Only one with read access must restore an open, which must be
// read-only, and a stateid that is already known must not regain read access.
func TestLearnRevivesOnlyReaders(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	present := func(a OpenArgs) int { return r.m.Learn(r.c, &Lesson{File: r.file}, Stateid{1, a.Other}) }
	rigWant(r, "the opens for a writer", present(r.request("writer", modeW, 0)), 0)

	a := r.request("downgraded", modeRW, 0)
	a.Access = modeW
	r.learn(r.recordOf(a, issue{}))
	present(a)
	rigWant(r, "a READ after a downgrade", r.use(Stateid{1, a.Other}, modeR), proto.ErrOpenmode)

	a = r.request("o", modeRW, 0)
	rigWant(r, "the opens for a reader", present(a), 1)
	rigWant(r, "the opens for its second stateid", present(r.request("o", modeR, 0)), 0)
	rigWant(r, "a WRITE", r.use(Stateid{1, a.Other}, modeW), proto.ErrOpenmode)
	r.wantIDs("the records", r.planClose(Stateid{1, a.Other}).Drop)
}

// TestLearnChoosesStateid restores two stateids of an open. The current one must be that which the client has used here, or
// else one with a recorded seqid, then one with a locked range, then one with a record, and otherwise the first.
func TestLearnChoosesStateid(t *testing.T) {
	type restorer func(*openRig) Stateid
	revived := func(r *openRig) Stateid { return r.revive("o") }
	recorded := func(r *openRig) Stateid { return r.restore("o", modeRW, 0, issue{}) }
	withSeqid := func(r *openRig) Stateid { return r.restore("o", modeRW, 0, issue{seq: 3}) }
	used := func(r *openRig) Stateid {
		sid := revived(r)
		r.use(Stateid{1, sid.Other}, modeR)
		return sid
	}
	locking := func(held ...span) restorer {
		return func(r *openRig) Stateid {
			sid := Stateid{Other: r.request("o", modeR, 0).Other}
			r.restoreLock(r.lockRequest(sid, "p"), held...)
			return sid
		}
	}
	for _, k := range []struct {
		name         string
		first, later restorer
		laterWins    bool
	}{
		{"a record after none", revived, recorded, true},
		{"two records", recorded, recorded, false},
		{"a seqid after a record", recorded, withSeqid, true},
		{"a seqid after a use", used, withSeqid, false},
		{"a range after a record", recorded, locking(span{0, 9}), true},
		{"a lock state without a range after a record", recorded, locking(), false},
		{"a range after a seqid", withSeqid, locking(span{0, 9}), false},
		{"a range after a use", used, locking(span{0, 9}), false},
	} {
		r := loadedOpenRig(t, rigSeqids)
		first, later := k.first(r), k.later(r)
		want := first
		if k.laterWins {
			want = later
		}
		rigWant(r, k.name, r.current(first.Other), want.Other)
	}
}

// TestLearnAttachesLockToItsOpen presents records of locks. A lock state must be restored only from a well-formed record whose
// open belongs to the same client and file, also if that open has had a new stateid since.
func TestLearnAttachesLockToItsOpen(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	through := func(open Stateid) vfs.State { return r.lockRecordOf(r.lockRequest(open, "p")) }
	unrecordedWriter := func(owner string) Stateid { return Stateid{Other: r.request(owner, modeW, 0).Other} }
	open := r.restore("o", modeW, 0, issue{})
	otherKind, truncated := through(open), through(open)
	otherKind.Kind, truncated.Owner = vfs.StateDelegation, truncated.Owner[:len(open.Other)-1]
	for _, k := range []struct {
		name   string
		record vfs.State
		want   bool
	}{
		{"an earlier stateid of the open", through(unrecordedWriter("o")), true},
		{"another kind of record", otherKind, false},
		{"a truncated owner", truncated, false},
		{"a closed open", through(unrecordedWriter("closed")), false},
		{"an open of another client", through(r.withClient("other").open("o", modeR, 0)), false},
		{"an open of another file", through(r.withFile(2, 6).open("o", modeR, 0)), false},
		{"a lock as the open", through(r.lock(open, "q", span{0, 9})), false},
	} {
		rigWant(r, "the new opens for "+k.name, r.learn(k.record), 0)
		rigWant(r, "a lock state is restored for "+k.name, r.knows(k.record.Other), k.want)
	}
}

// TestInheritedLockIsOfSnapshot checks which stateids stay usable without state: only the genuine lock stateids that a client
// which was taken over has for a file in a snapshot, unless their state is known.
func TestInheritedLockIsOfSnapshot(t *testing.T) {
	live, fresh := loadedOpenRig(t, rigV41), newOpenRig(t, rigV41)
	r := new(*live)
	r.file.Snapshot, fresh.file.Snapshot = 3, 3
	issued := func(r *openRig, kind Kind) Stateid {
		return Stateid{1, r.m.NewOther(r.c, kind, modeR, nil, r.file, nil)}
	}
	for _, k := range []struct {
		name string
		r    *openRig
		sid  Stateid
		want bool
	}{
		{"a lock in a snapshot", r, issued(r, KindLock), true},
		{"a lock in the live tree", live, issued(live, KindLock), false},
		{"a lock of a client that was not taken over", fresh, issued(fresh, KindLock), false},
		{"an open", r, issued(r, KindOpen), false},
		{"a known lock", r, r.lock(r.open("o", modeR, 0), "p", span{0, 9}), false},
		{"a lock of another file", r, issued(live, KindLock), false},
	} {
		rigWant(r, k.name, k.r.m.InheritedLock(k.r.c, k.sid, k.r.file), k.want)
	}
}

// TestLearnSkipsOtherClients presents records that differ from the client's own only in their client. Neither an open
// nor a lock state may be restored from them.
func TestLearnSkipsOtherClients(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	own := r.restore("o", modeW, 0, issue{})
	for _, record := range []vfs.State{r.recordOf(r.request("another", modeW, 0), issue{}), r.lockRecordOf(r.lockRequest(own, "p"))} {
		record.Client++
		r.learn(record)
		rigWant(r, "another client's state is restored", r.knows(record.Other), false)
	}
}
