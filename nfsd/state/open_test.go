package state

import (
	"runtime"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestOpenVouchesForItsUser checks whose I/O needs a permission check. An OPEN must vouch for its own user and
// access, unless it is a reclaim, and a downgrade must withdraw that.
func TestOpenVouchesForItsUser(t *testing.T) {
	r := newOpenRig(t, rigV41)
	needsCheck := func(sid Stateid, access, uid uint32) bool {
		other, st := r.m.CheckIO(r.c, sid, r.file, access, uid)
		r.ok("CheckIO", st)
		return other
	}
	openBy := func(uid, access uint32, reclaim bool) Stateid {
		a := r.request("o", access, 0)
		a.UID, a.Reclaim = uid, reclaim
		return r.run(a).Stateid
	}
	openBy(10, modeR, false)
	sid := openBy(20, modeW, false)
	rigWant(r, "the reader reads", needsCheck(sid, modeR, 10), false)
	rigWant(r, "the reader writes", needsCheck(sid, modeW, 10), true)
	rigWant(r, "the writer writes", needsCheck(sid, modeW, 20), false)
	r.downgrade(sid, modeR, 0)
	sid = openBy(30, modeW, true)
	rigWant(r, "the former writer writes", needsCheck(sid, modeW, 20), true)
	rigWant(r, "the user of a reclaim writes", needsCheck(sid, modeW, 30), true)
}

// TestOpenOwnersWithOneHash uses two owners whose hashes collide. A restored open must go to the first owner that
// asks, and the other owner must get an open of its own. Two records must also restore two opens.
func TestOpenOwnersWithOneHash(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	rigWant(r, "the hash of the twin", r.m.ownerHash(r.c, []byte(twinOwnerB), 0), r.m.ownerHash(r.c, []byte(twinOwnerA), 0))
	r.revive(twinOwnerA)
	rigWant(r, "the first owner has an open", r.m.HasOpen(r.c, []byte(twinOwnerA), r.file), true)
	rigWant(r, "the twin has an open", r.m.HasOpen(r.c, []byte(twinOwnerB), r.file), false)
	rigWant(r, "the twin's open is new", r.run(r.request(twinOwnerB, modeR, 0)).Fresh, true)

	r = r.withFile(2, 6)
	reader, writer := r.restore(twinOwnerA, modeR, 0, issue{}), r.restore(twinOwnerB, modeW, 0, issue{})
	rigWant(r, "a WRITE by the reader", r.use(reader, modeW), proto.ErrOpenmode)
	r.close(writer)
	rigWant(r, "the reader keeps its open", r.m.HasOpen(r.c, []byte(twinOwnerA), r.file), true)
}

// TestOpenConflictsWithItself sends OPENs that conflict with their owner's open. Only a reclaim, and a request that may
// have made that open and gains nothing, must pass. A reclaim must be possible only for modes that the owner has.
func TestOpenConflictsWithItself(t *testing.T) {
	for _, k := range []struct {
		has, asks sharePair
		within    bool
	}{
		{sharePair{modeRW, modeR}, sharePair{modeRW, modeR}, true},
		{sharePair{modeR, modeR}, sharePair{modeRW, 0}, false},
		{sharePair{modeR, 0}, sharePair{modeR, modeR}, false},
		{sharePair{modeR, modeW}, sharePair{modeW, 0}, false},
	} {
		r := newOpenRig(t, rigV41)
		r.open("o", k.has.access, k.has.deny)
		a := r.request("o", k.asks.access, k.asks.deny)
		repeated, reclaim, recorded := a, a, a
		repeated.Repeated, reclaim.Reclaim, recorded.Recorded = true, true, true
		rigWant(r, "a repeated OPEN passes", r.plan(repeated) == proto.OK, k.within)
		rigWant(r, "the modes are reclaimable", r.m.Reclaimable(r.c, &a), k.within)
		rigWant(r, "a reclaim", r.plan(reclaim), proto.OK)
		rigWant(r, "a recorded OPEN", r.plan(recorded), proto.ErrShareDenied)
	}

	r := loadedOpenRig(t, rigV41)
	a := r.request("o", modeW, modeW)
	r.learn(r.recordOf(a, issue{}))
	rigWant(r, "another request after a takeover", r.plan(r.request("o", modeW, modeW)), proto.ErrShareDenied)
	r.run(a)
	rigWant(r, "the first request once it has been answered", r.plan(a), proto.ErrShareDenied)
}

// TestOpenIsRecordedWhenNeeded checks which OPENs must store a record: those that write, deny or keep a file alive,
// unless a record that is known to exist has their stateid and all modes of the open.
func TestOpenIsRecordedWhenNeeded(t *testing.T) {
	recorded := func(_ *openRig, a *OpenArgs) { a.Recorded = true }
	recordedBesideReader := func(r *openRig, a *OpenArgs) {
		r.revive("o")
		a.Recorded = true
	}
	retry := func(r *openRig, a *OpenArgs) { r.learn(r.recordOf(*a, issue{})) }
	for _, k := range []struct {
		name    string
		kind    rigKind
		access  uint32
		prepare func(*openRig, *OpenArgs)
		want    bool
	}{
		{"a reader", rigV41, modeR, func(*openRig, *OpenArgs) {}, false},
		{"a writer", rigV41, modeW, func(*openRig, *OpenArgs) {}, true},
		{"a recorded writer", rigV41, modeW, recorded, false},
		{"a recorded writer that gets another stateid", rigV40, modeW, recorded, true},
		{"a recorded writer that inherits read access", rigV41, modeW, recordedBesideReader, true},
		{"a recorded writer that reads anyway", rigV41, modeRW, recordedBesideReader, false},
		{"a recorded writer that inherits a deny mode", rigV41, modeW, func(r *openRig, a *OpenArgs) {
			r.restore("o", modeW, modeR, issue{})
			unrecorded := Stateid{Other: r.request("o", modeW, 0).Other}
			r.unlock(r.restoreLock(r.lockRequest(unrecorded, "p"), span{0, 9}), span{0, 9})
			a.Recorded = true
		}, true},
		{"a retry that finds its record", rigV41, modeW, retry, false},
		{"a retry that inherits read access", rigV41, modeW, func(r *openRig, a *OpenArgs) {
			retry(r, a)
			r.revive("o")
		}, true},
		{"a retry that gets another stateid", rigV40, modeW, func(r *openRig, a *OpenArgs) {
			retry(r, a)
			a.Recorded = true
		}, true},
		{"a restored writer", rigV41, modeW, func(r *openRig, _ *OpenArgs) { r.restore("o", modeW, 0, issue{}) }, true},
		{"a restored writer that has opened again", rigV41, modeW, func(r *openRig, _ *OpenArgs) {
			r.restore("o", modeW, 0, issue{})
			r.open("o", modeW, 0)
		}, false},
		{"a writer with a new seqid", rigSeqids, modeW, func(r *openRig, _ *OpenArgs) { r.open("o", modeW, 0) }, true},
		{"a reader with a new seqid", rigSeqids, modeR, func(r *openRig, _ *OpenArgs) { r.open("o", modeR, 0) }, false},
		{"a reader with a lock and a new seqid", rigSeqids, modeR, func(r *openRig, _ *OpenArgs) {
			r.lock(r.open("o", modeR, 0), "p", span{0, 9})
		}, true},
	} {
		r := loadedOpenRig(t, k.kind)
		a := r.request("o", k.access, 0)
		k.prepare(r, &a)
		out := r.run(a)
		rigWant(r, k.name+" is recorded", out.stored, k.want)
		rigWant(r, k.name+" is recorded under the stateid", out.record.Other, out.Other)
	}
}

// TestOpenRecordedByCreate registers OPENs whose create has stored a record. That record must count as the open's, but
// must be deleted and forgotten if the owner already has a recorded open.
func TestOpenRecordedByCreate(t *testing.T) {
	r := newOpenRig(t, rigV41)
	a := r.request("o", modeW, 0)
	a.Recorded = true
	r.run(a)
	stored, _ := r.stored("o", a.Other)
	rigWant(r, "the record of the create", stored, sharePair{modeW, 0})
	r.open("o", modeR, 0)
	r.run(a)
	stored, _ = r.stored("o", a.Other)
	rigWant(r, "the record after an upgrade and a retry", stored, sharePair{modeRW, 0})

	r = loadedOpenRig(t, rigV41)
	a = r.request("o", modeW, 0)
	r.learn(r.recordOf(a, issue{}))
	reader := r.revive("o")
	a.Recorded = true
	rigWant(r, "the stateid beside an unrecorded open", r.run(a).Stateid, Stateid{1, a.Other})
	r.wantIDs("the records beside an unrecorded open", r.planClose(Stateid{Other: a.Other}).Drop, a.Other)
	r.close(Stateid{Other: a.Other})
	rigWant(r, "an earlier stateid is known after CLOSE", r.knows(reader.Other), false)

	r.learn(r.recordOf(a, issue{}))
	r.revive("o")
	kept, stale := r.restore("o", modeW, 0, issue{}), r.restore("o", modeW, 0, issue{})
	unrecorded := a
	unrecorded.Recorded = false
	record, _, _ := r.m.PlanOpen(r.c, &unrecorded)
	rigWant(r, "the stateid of a retry that is no create", record.Other, a.Other)
	out := r.run(a)
	rigWant(r, "the stateid beside a recorded open", out.Other, kept.Other)
	r.wantIDs("the obsolete records", out.Drop, a.Other)
	rigWant(r, "the stateid of the create is known", r.knows(a.Other), false)
	r.wantIDs("the remaining records", r.planClose(kept).Drop, kept.Other, stale.Other)
}

// TestOpenUndo checks what a failed OPEN must store again: the modes and the seqid that its owner had recorded under
// that stateid, and otherwise nothing. An expired client must not be able to open anything.
func TestOpenUndo(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	r.loseVolume()
	undo := func(owner string, other vfs.StateID) bool {
		_, ok := r.m.Undo(r.c, []byte(owner), r.file, vfs.State{Other: other})
		return ok
	}
	reader := r.open("reader", modeR, 0)
	rigWant(r, "an unrecorded open has a record", undo("reader", reader.Other), false)
	rigWant(r, "an owner without an open has a record", undo("none", reader.Other), false)
	r.close(reader)

	first := r.run(r.request("o", modeW, modeR))
	upgrade := r.request("o", modeW, modeRW)
	upgrade.Reclaim = true
	planned, _, st := r.m.PlanOpen(r.c, &upgrade)
	r.ok("PlanOpen", st)
	previous, ok := r.m.Undo(r.c, upgrade.Owner, r.file, planned)
	rigWant(r, "a recorded open has a record", ok, true)
	rigWant(r, "the record to store again", previous, first.record)
	rigWant(r, "another stateid has a record", undo("o", upgrade.Other), false)

	r = newOpenRig(t, rigV41)
	a := r.request("o", modeW, 0)
	r.expire()
	rigWant(r, "the plan of an expired client", r.plan(a), proto.ErrExpired)
	_, st = r.m.Open(r.c, &a, true)
	rigWant(r, "the OPEN of an expired client", st, proto.ErrExpired)
	rigWant(r, "the modes of an expired client", r.reserved(), sharePair{})
}

// TestOpenDowngradeTargets checks to which modes an open can be downgraded (RFC 8881 §18.18.3): to those of some of its
// OPENs since the last downgrade, or after a takeover to any that it has. It must not regain access that is denied.
func TestOpenDowngradeTargets(t *testing.T) {
	wantInval := func(r *openRig, what string, sid Stateid, access, deny uint32) {
		t.Helper()
		_, st := r.m.PlanDowngrade(r.c, sid, r.file, access, deny)
		rigWant(r, what, st, proto.ErrInval)
	}
	r := newOpenRig(t, rigV41)
	sid := r.open("both", modeRW, 0)
	wantInval(r, "to a part of the only OPEN", sid, modeR, 0)
	wantInval(r, "to no access", sid, 0, 0)
	r.close(sid)
	_, st := r.m.Downgrade(r.c, sid, r.file, modeR, 0, false)
	rigWant(r, "a downgrade after CLOSE", st, proto.ErrBadStateid)
	rigWant(r, "a second CLOSE", r.m.Close(r.c, sid, r.file), proto.ErrBadStateid)

	r.open("o", modeR, 0)
	r.downgrade(r.open("o", modeW, 0), modeR, 0)
	rigWant(r, "the modes after a downgrade", r.reserved(), sharePair{modeR, 0})
	wantInval(r, "to an OPEN from before a downgrade", r.open("o", modeRW, 0), modeW, 0)

	r = loadedOpenRig(t, rigV41)
	wantInval(r, "to more access", r.revive("reader"), modeW, 0)
	wantInval(r, "to a new deny mode", r.restore("both", modeRW, 0, issue{}), modeR, modeR)
	r = r.withFile(2, 6)
	sid = r.open("writer", modeW, 0)
	r.open("denier", modeW, modeR)
	_, st = r.m.Downgrade(r.c, sid, r.file, modeR, 0, false)
	rigWant(r, "to read access that another open denies", st, proto.ErrInval)
}

// TestOpenDowngradeRecords checks what a downgrade stores. A recorded open must end with one record, which has the new
// modes and the stateid of the request. Nothing must be stored if that is so already, or if the open needs no record.
func TestOpenDowngradeRecords(t *testing.T) {
	restored := func(access, deny uint32) func(*openRig) Stateid {
		return func(r *openRig) Stateid { return r.restore("o", access, deny, issue{}) }
	}
	reader := func(r *openRig) Stateid { return r.open("o", modeR, 0) }
	lockingReader := func(r *openRig) Stateid {
		sid := reader(r)
		r.free(r.unlock(r.lock(sid, "p", span{0, 9}), span{0, 9}))
		return sid
	}
	for _, k := range []struct {
		name          string
		kind          rigKind
		prepare       func(*openRig) Stateid
		to            sharePair
		put, releases bool
		drops         int
	}{
		{"a reader", rigSeqids, reader, sharePair{modeR, 0}, false, false, 0},
		{"a reader that has locked", rigV41, lockingReader, sharePair{modeR, 0}, false, false, 0},
		{"a reader that has locked, with seqids", rigSeqids, lockingReader, sharePair{modeR, 0}, true, false, 0},
		{"the same modes", rigV41, restored(modeW, modeR), sharePair{modeW, modeR}, false, false, 0},
		{"the same modes, with seqids", rigSeqids, restored(modeW, 0), sharePair{modeW, 0}, true, false, 0},
		{"less access", rigV41, restored(modeRW, modeW), sharePair{modeR, modeW}, true, false, 0},
		{"a smaller deny mode", rigV41, restored(modeW, modeRW), sharePair{modeW, modeR}, true, true, 0},
		{"a record that lacks read access", rigV41, func(r *openRig) Stateid {
			sid := r.restore("o", modeW, 0, issue{})
			r.revive("o")
			return sid
		}, sharePair{modeRW, 0}, true, false, 0},
		{"an unrecorded stateid", rigV41, func(r *openRig) Stateid {
			r.restore("o", modeRW, 0, issue{})
			return r.revive("o")
		}, sharePair{modeRW, 0}, true, false, 1},
		{"two records", rigV41, func(r *openRig) Stateid {
			sid := r.restore("o", modeW, 0, issue{})
			r.restore("o", modeW, 0, issue{})
			return sid
		}, sharePair{modeW, 0}, true, false, 1},
	} {
		r := loadedOpenRig(t, k.kind)
		before := k.prepare(r)
		wantStored, _ := r.stored("o", before.Other)
		sid, ch := r.downgrade(before, k.to.access, k.to.deny)
		asPlanned := (ch.Put != nil) == k.put && ch.Wait == k.put && ch.Releases == k.releases && len(ch.Drop) == k.drops
		if !asPlanned || sid.Other != before.Other {
			t.Fatalf("%s: %+v, and the stateid %v becomes %v", k.name, ch, before, sid)
		}
		var wantLast issue
		if k.put {
			if k.kind == rigSeqids {
				wantLast.seq = sid.Seq
			}
			wantStored = k.to
			a := OpenArgs{Other: sid.Other, Owner: []byte("o"), Access: k.to.access, Deny: k.to.deny}
			rigWant(r, k.name+": the record", *ch.Put, r.recordOf(a, wantLast))
			r.wantIDs(k.name+": the records to delete at CLOSE", r.planClose(sid).Drop, sid.Other)
		}
		stored, last := r.stored("o", sid.Other)
		rigWant(r, k.name+": the stored modes", stored, wantStored)
		rigWant(r, k.name+": the stored seqid", last, wantLast)
		rigWant(r, k.name+": the reserved modes", r.reserved(), k.to)
	}
}

// TestOpenDowngradeSeqid downgrades an open that has two restored stateids. The new seqid must follow that of the request.
// For seqid 0 it must follow the current one if that is known, and must otherwise exceed all earlier ones.
func TestOpenDowngradeSeqid(t *testing.T) {
	for _, k := range []struct {
		name          string
		used, earlier bool // the current stateid was used with seqid 4; the request has the other stateid
		seq, want     uint32
	}{
		{"an unknown seqid", false, false, 0, farSeq + 1},
		{"a known seqid", true, false, 0, 5},
		{"the other stateid", true, true, 7, 8},
		{"the other stateid with seqid 0", true, true, 0, farSeq + 1},
	} {
		r := loadedOpenRig(t, rigV41)
		sid, spare := r.revive("o"), r.revive("o")
		if k.used {
			r.ok("READ", r.use(Stateid{4, sid.Other}, modeR))
		}
		if k.earlier {
			sid, spare = spare, sid
		}
		got, _ := r.downgrade(Stateid{k.seq, sid.Other}, modeR, 0)
		rigWant(r, k.name, got, Stateid{k.want, sid.Other})
		rigWant(r, k.name+", then the previous seqid", r.use(Stateid{k.want - 1, sid.Other}, modeR), proto.ErrOldStateid)
		rigWant(r, k.name+", then a CLOSE of the spare stateid", r.planClose(spare), Change{Outdated: true})
	}
}

// TestOpenCloseEndsItsOwnState closes one of two opens that have locks. CLOSE must release, delete and forget the state of
// that open alone, and must delete the record of its own stateid last, so that a retry still finds the open.
func TestOpenCloseEndsItsOwnState(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	sid, earlier, other := r.restore("o", modeRW, 0, issue{}), r.restore("o", modeW, 0, issue{}), r.open("other", modeR, 0)
	own, foreign := r.lock(sid, "p", span{3, 9}), r.lock(other, "q", span{20, 29})
	r.beginLock(r.lockRequest(sid, "unrecorded"))
	want := Change{Unlock: r.ranges("p", span{3, 9}), Drop: []vfs.StateID{own.Other, earlier.Other, sid.Other}, Wait: true}
	rigWant(r, "the CLOSE", r.planClose(sid), want)
	rigWant(r, "a CLOSE with a lock's stateid", r.m.Close(r.c, own, r.file), proto.ErrBadStateid)
	r.close(sid)
	for _, ended := range []Stateid{sid, earlier, own} {
		rigWant(r, "a closed stateid is known", r.knows(ended.Other), false)
	}
	rigWant(r, "the remaining lock states", len(r.c.locks), 1)
	r.unlock(foreign, span{20, 29})
}

// TestOpenCloseWaitsForItsRecord checks that a CLOSE waits only if it deletes a record, that only a plain writer may
// close late, and that giving up a deny mode is announced.
func TestOpenCloseWaitsForItsRecord(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	for modes, want := range map[sharePair]Change{
		{modeR, 0}:     {},
		{modeW, 0}:     {Wait: true, Late: true},
		{modeW, modeR}: {Wait: true, Releases: true},
	} {
		sid := r.open("o", modes.access, modes.deny)
		if want.Wait {
			want.Drop = []vfs.StateID{sid.Other}
		}
		got := r.planClose(sid)
		rigWant(r, "the proof ends the open's record", got.Proof.Ends(sid.Other, sid.Seq, 0), want.Late)
		want.Proof = got.Proof
		rigWant(r, "the CLOSE", got, want)
		r.close(sid)
	}
}

// TestOpenCloseAwaitsReopen lets a client test a stateid that an OPEN has replaced. A CLOSE that would release a lock must
// then be delayed until reopenTime after the first OPEN on this front-end.
func TestOpenCloseAwaitsReopen(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	replaced := r.revive("o")
	first, later := r.request("o", modeR, 0), r.request("o", modeR, 0)
	first.Now, later.Now = 3*second, 4*second
	r.run(first)
	sid := r.run(later).Stateid
	held := r.lock(sid, "p", span{0, 9})
	rigWant(r, "the delay before the test", r.planClose(sid).NotBefore, 0)
	r.m.Test(r.c, replaced)
	rigWant(r, "the delay after the test", r.planClose(sid).NotBefore, first.Now+reopenTime)
	r.unlock(held, span{0, 9})
	rigWant(r, "the delay without a lock", r.planClose(sid).NotBefore, 0)
}

// TestOpenOfUnlinkedFileIsRecorded unlinks a file that a reader and a writer have open. Only the reader must get a record,
// and only once, and its CLOSE must delete that record.
func TestOpenOfUnlinkedFileIsRecorded(t *testing.T) {
	r := newOpenRig(t, rigV41)
	r.loseVolume()
	a := r.request("reader", modeR, 0)
	reader := r.run(a).Stateid
	r.open("writer", modeW, 0)
	rigWant(r, "the new records", r.m.Unrecorded(r.file), []vfs.State{r.recordOf(a, issue{})})
	rigWant(r, "the records of a second call", r.m.Unrecorded(r.file), nil)
	stored, _ := r.stored("reader", reader.Other)
	rigWant(r, "the reader's record", stored, sharePair{modeR, 0})
}

// TestOpenClosedWhileFileIsUnlinked closes an open after Unrecorded has listed it. That open must get no record, because
// nothing would delete it.
func TestOpenClosedWhileFileIsUnlinked(t *testing.T) {
	r := newOpenRig(t, rigV41)
	rigs := map[*Client]*openRig{}
	for _, each := range []*openRig{r, r.withClient("second"), r.withClient("third")} {
		each.open("o", modeR, 0)
		rigs[each.c] = each
	}
	var opens []*Open
	r.m.shares.each(r.file, func(o *Open) { opens = append(opens, o) })
	if len(opens) != 3 {
		t.Fatalf("%d opens are listed", len(opens))
	}
	first, blocking, closed := opens[0], opens[1], opens[2]
	blocking.client.mu.Lock()
	result := make(chan []vfs.State, 1)
	go func() { result <- r.m.Unrecorded(r.file) }()
	for stored := (sharePair{}); stored.access == 0 && len(result) == 0; runtime.Gosched() {
		stored, _ = rigs[first.client].stored("o", first.other)
	}
	rigs[closed.client].close(closed.stateid())
	blocking.client.mu.Unlock()
	var ids []vfs.StateID
	for _, s := range <-result {
		ids = append(ids, s.Other)
	}
	r.wantIDs("the new records", ids, first.other, blocking.other)
}
