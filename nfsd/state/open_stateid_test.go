package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// repeatedOpen returns an OPEN as it arrives if a previous front-end may have executed it.
func repeatedOpen(a OpenArgs) OpenArgs {
	a.Repeated = true
	return a
}

// TestOpenSeqidOfRepeatedRequest repeats OPENs of one owner. If seqids are recorded, a repeated request that gains nothing
// must get its first answer, without a new record or seqid. Any other request must get the next seqid.
func TestOpenSeqidOfRepeatedRequest(t *testing.T) {
	r := newOpenRig(t, rigSeqids)
	first, middle, last := r.request("o", modeR, modeW), r.request("o", modeR, modeW), r.request("o", modeR, modeW)
	for i, a := range []OpenArgs{first, middle, last} {
		rigWant(r, "the record", r.run(a).record, r.recordOf(first, issue{uint32(i + 1), requestOf(&a)}))
	}
	want := func(what string, a OpenArgs, seq uint32, stored bool) {
		t.Helper()
		out := r.run(a)
		rigWant(r, what, out.Stateid, Stateid{seq, first.Other})
		rigWant(r, what+" is recorded", out.stored, stored)
	}
	want("the first request again", repeatedOpen(first), 1, false)
	want("the last request again", repeatedOpen(last), 3, false)
	want("a new request with the last nonce", last, 4, true)

	for _, more := range []sharePair{{modeRW, 0}, {modeR, modeW}} {
		r = newOpenRig(t, rigSeqids)
		first = r.request("o", modeR, 0)
		r.run(first)
		a := repeatedOpen(first)
		a.Access, a.Deny = more.access, more.deny
		want("a request with the same nonce and more modes", a, 2, true)
	}

	r = newOpenRig(t, rigV41)
	first = r.request("o", modeR, 0)
	r.run(first)
	want("a repeated request without recorded seqids", repeatedOpen(first), 2, false)
}

// TestOpenSeqidFromRecord restores an open whose record has the seqid of its first or of a later OPEN. A retry must get the
// seqid of its first execution, and the next OPEN must follow the record, or a higher seqid that the client has used.
func TestOpenSeqidFromRecord(t *testing.T) {
	const high = 1<<31 + 5
	for _, k := range []struct {
		name             string
		recorded, used   uint32 // the seqid in the record, and that of a WRITE or 0
		first, repeated  bool   // the retry is of the first OPEN; it is marked as Repeated
		retry, following uint32
	}{
		{"the only OPEN", 1, 0, true, false, 1, 2},
		{"the only OPEN, after a WRITE", 1, 4, true, false, 5, 6},
		{"the first OPEN", 3, 0, true, true, 1, 4},
		{"a new OPEN with the first nonce", 3, 0, true, false, 4, 5},
		{"the last OPEN", 3, 0, false, true, 3, 4},
		{"the last OPEN, after a WRITE", 3, 5, false, true, 3, 6},
		{"a new OPEN after a high seqid", high, 0, false, false, high + 1, high + 2},
	} {
		r := loadedOpenRig(t, rigSeqids)
		first, last := r.request("o", modeW, 0), r.request("o", modeW, 0)
		if k.recorded == 1 {
			last = first
		}
		r.learn(r.recordOf(first, issue{k.recorded, requestOf(&last)}))
		if k.used != 0 {
			r.ok("WRITE", r.use(Stateid{k.used, first.Other}, modeW))
		}
		retry := last
		if k.first {
			retry = first
		}
		retry.Repeated = k.repeated
		out := r.run(retry)
		rigWant(r, k.name, out.Stateid, Stateid{k.retry, first.Other})
		rigWant(r, k.name+": the seqid to record", out.record.Seq, k.retry)
		rigWant(r, k.name+", then another", r.open("o", modeW, 0), Stateid{k.following, first.Other})
	}
}

// TestOpenStateidOfFirstOpen checks when an NFSv4.0 open gets the stateid that any front-end can derive: if it will have no
// record, or if its owner may have the file open from before a takeover. All other opens get that of their request.
func TestOpenStateidOfFirstOpen(t *testing.T) {
	for _, k := range []struct {
		name                                        string
		kind                                        rigKind
		modes                                       sharePair
		loaded, created, recorded, retried, derived bool
	}{
		{name: "NFSv4.1", kind: rigV41, modes: sharePair{modeR, 0}},
		{name: "a reader", modes: sharePair{modeR, 0}, derived: true},
		{name: "a recorded reader", modes: sharePair{modeR, 0}, recorded: true},
		{name: "a reader that denies", modes: sharePair{modeR, modeW}},
		{name: "a writer", modes: sharePair{modeW, 0}},
		{name: "a writer after a takeover", modes: sharePair{modeW, 0}, loaded: true, derived: true},
		{name: "a creator after a takeover", modes: sharePair{modeW, 0}, loaded: true, created: true},
		{name: "a retry", modes: sharePair{modeW, 0}, loaded: true, retried: true},
		{name: "the retry of a create", modes: sharePair{modeW, 0}, loaded: true, retried: true, recorded: true, derived: true},
	} {
		r := newOpenRig(t, k.kind)
		if k.loaded {
			r = loadedOpenRig(t, k.kind)
		}
		a := r.request("o", k.modes.access, k.modes.deny)
		a.Created, a.Recorded = k.created, k.recorded
		if k.retried {
			r.learn(r.recordOf(a, issue{}))
		}
		want := Stateid{1, a.Other}
		if k.derived {
			want.Other = r.m.NewOther(r.c, KindOpen, modeR, a.Owner, r.file, nil)
		}
		rigWant(r, k.name, r.run(a).Stateid, want)
		rigWant(r, k.name+" has the stateid", r.use(want, k.modes.access), proto.OK)
		// After a takeover, an NFSv4.0 client may have a higher seqid from the previous front-end.
		rigWant(r, k.name+" accepts a higher seqid", r.use(Stateid{9, want.Other}, k.modes.access) == proto.OK, k.loaded)
	}
	r := loadedOpenRig(t, rigV41)
	sid := r.open("o", modeR, 0)
	rigWant(r, "a higher seqid of a new NFSv4.1 open", r.use(Stateid{9, sid.Other}, modeR), proto.ErrBadStateid)
}

// TestOpenStateidAfterTakeover opens a file whose read-only open was restored. The stateid must continue with NFSv4.0, or if
// a range is locked through that open, with a seqid beyond the earlier ones. Otherwise a new stateid must replace it.
func TestOpenStateidAfterTakeover(t *testing.T) {
	const jump, replaced = farSeq + 4<<20, 0 // the successor's epoch is 4
	locked := func(r *openRig, sid Stateid) { r.restoreLock(r.lockRequest(sid, "p"), span{0, 9}) }
	refusedWrite := func(r *openRig, sid Stateid) { r.use(Stateid{2, sid.Other}, modeW) }
	for _, k := range []struct {
		name    string
		kind    rigKind
		prepare func(*openRig, Stateid)
		want    uint32
	}{
		{"NFSv4.0", rigV40, func(*openRig, Stateid) {}, jump},
		{"NFSv4.0 after a refused WRITE", rigV40, refusedWrite, jump},
		{"NFSv4.1", rigV41, func(*openRig, Stateid) {}, replaced},
		{"NFSv4.1 after a refused WRITE", rigV41, refusedWrite, replaced},
		{"a known seqid", rigV41, func(r *openRig, sid Stateid) { r.use(Stateid{6, sid.Other}, modeR) }, 7},
		{"a lock", rigV41, locked, jump},
		{"a lock, with seqids", rigSeqids, locked, 2},
		{"a lock of another open", rigV41, func(r *openRig, sid Stateid) {
			r.restoreLock(r.lockRequest(sid, "without a range"))
			locked(r, r.revive("other"))
		}, replaced},
	} {
		r := loadedOpenRig(t, k.kind)
		old := r.revive("o")
		k.prepare(r, old)
		a := r.request("o", modeR, 0)
		want := Stateid{k.want, old.Other}
		if k.want == replaced {
			want = Stateid{1, a.Other}
		}
		rigWant(r, k.name, r.run(a).Stateid, want)
		rigWant(r, k.name+", then TEST_STATEID", r.m.Test(r.c, want), proto.OK)
		rigWant(r, k.name+", then another OPEN", r.open("o", modeR, 0), Stateid{want.Seq + 1, want.Other})
	}

	r := loadedOpenRig(t, rigSeqids)
	r.revive("o")
	r.open("o", modeR, 0)
	sid := r.open("o", modeR, 0)
	r.lock(sid, "p", span{0, 9})
	r.use(sid, modeW)
	out := r.run(r.request("o", modeW, 0))
	rigWant(r, "a refused WRITE after two OPENs and a lock", out.Stateid, Stateid{3, sid.Other})
	rigWant(r, "the seqid to record", out.record.Seq, 3)
}

// TestOpenStateidUsedAfterPlan lets a READ present a seqid between the two steps of an OPEN. The OPEN must return the stateid
// under which it was recorded, and if that is the old one, a seqid beyond that of the READ.
func TestOpenStateidUsedAfterPlan(t *testing.T) {
	for _, known := range []bool{false, true} {
		r := loadedOpenRig(t, rigV41)
		old := r.revive("o")
		a := r.request("o", modeW, 0)
		want := Stateid{1, a.Other}
		if known {
			r.ok("READ", r.use(Stateid{2, old.Other}, modeR))
			want = Stateid{8, old.Other}
		}
		_, _, st := r.m.PlanOpen(r.c, &a)
		r.ok("PlanOpen", st)
		r.ok("READ", r.use(Stateid{7, old.Other}, modeR))
		opened, st := r.m.Open(r.c, &a, true)
		r.ok("Open", st)
		rigWant(r, "the stateid", opened.Stateid, want)
	}
}

// TestOpenStateidOvertakenBeforeTakeover sends CLOSE and OPEN_DOWNGRADE to a restored open. They must fail if the record shows
// that a later OPEN had been answered. The retry of a recorded downgrade has the previous seqid, and must pass.
func TestOpenStateidOvertakenBeforeTakeover(t *testing.T) {
	byOpen, byDowngrade := issue{5, 1<<24 | 77}, issue{seq: 5}
	for _, k := range []struct {
		last issue
		seq  uint32
		want proto.Status
	}{
		{byOpen, 0, proto.OK},
		{byOpen, 4, proto.ErrOldStateid},
		{byOpen, 5, proto.OK},
		{byDowngrade, 3, proto.ErrOldStateid},
		{byDowngrade, 4, proto.OK},
		{issue{}, 1<<31 + 5, proto.OK},
	} {
		r := loadedOpenRig(t, rigSeqids)
		sid := Stateid{k.seq, r.restore("o", modeW, 0, k.last).Other}
		_, closed := r.m.PlanClose(r.c, sid, r.file)
		_, downgraded := r.m.PlanDowngrade(r.c, sid, r.file, modeW, 0)
		if closed != k.want || downgraded != k.want {
			t.Errorf("seqid %d after %v: CLOSE gets %v and OPEN_DOWNGRADE %v, want %v", k.seq, k.last, closed, downgraded, k.want)
		}
	}
}

// TestOpenStateidOutdated uses the spare stateid of an open that has two. Once a record or a reply proves that the client has
// been given the current one, the spare one must neither close nor downgrade the open.
func TestOpenStateidOutdated(t *testing.T) {
	r := loadedOpenRig(t, rigSeqids)
	wantOutdated := func(what string, spare Stateid, want bool) {
		t.Helper()
		_, st := r.m.PlanDowngrade(r.c, spare, r.file, modeR, 0)
		rigWant(r, what+": OPEN_DOWNGRADE is refused", st == proto.ErrOldStateid, want)
		rigWant(r, what+": CLOSE is ignored", r.planClose(spare).Outdated, want)
	}
	r.restore("recorded", modeRW, 0, issue{seq: 3})
	wantOutdated("a recorded seqid", r.revive("recorded"), true)

	a := r.request("o", modeR, 0)
	r.m.Learn(r.c, &Lesson{File: r.file}, Stateid{1, a.Other})
	spare := r.revive("o")
	r.ok("READ", r.use(Stateid{1, a.Other}, modeR))
	wantOutdated("no proof", spare, false)
	r.run(repeatedOpen(a))
	wantOutdated("the reply to a retry", spare, true)
}

// TestOpenStateidKeepsItsRecord switches an open between two recorded stateids. Each must keep its own recorded modes, and the
// seqid that was recorded under one must not apply to the other.
func TestOpenStateidKeepsItsRecord(t *testing.T) {
	r := loadedOpenRig(t, rigSeqids)
	old := r.restore("o", modeW, 0, issue{})
	create := repeatedOpen(r.request("o", modeR, modeRW))
	create.Recorded = true
	r.learn(r.recordOf(create, issue{1, requestOf(&create)}))
	stored, last := r.stored("o", create.Other)
	rigWant(r, "the modes of the create", stored, sharePair{modeR, modeRW})
	rigWant(r, "the seqid of the create", last, issue{1, requestOf(&create)})
	r.wantIDs("the records", r.planClose(Stateid{Other: create.Other}).Drop, old.Other, create.Other)

	record, _, st := r.m.PlanOpen(r.c, &create)
	r.ok("PlanOpen", st)
	rigWant(r, "the stateid of the retry", Stateid{record.Seq, record.Other}, Stateid{2, old.Other})
	stored, last = r.stored("o", old.Other)
	rigWant(r, "the modes of the old stateid", stored, sharePair{modeW, 0})
	rigWant(r, "the seqid of the old stateid", last, issue{})

	sid, _ := r.downgrade(Stateid{1, create.Other}, modeR, 0)
	r.wantIDs("the records after a downgrade", r.planClose(sid).Drop, create.Other)
}

// TestOpenSeqidIsRecordedForLock takes a first lock through an open. The open must get a record only if its stateid promises
// a recorded seqid, it has no record yet, and its seqid is known and is not 1.
func TestOpenSeqidIsRecordedForLock(t *testing.T) {
	planLock := func(r *openRig, sid Stateid) (vfs.State, bool) {
		return r.m.PlanLock(r.beginLock(r.lockRequest(sid, "p")))
	}
	twice := func(r *openRig, access uint32) Stateid {
		r.open("o", access, 0)
		return r.open("o", access, 0)
	}
	for _, k := range []struct {
		name    string
		kind    rigKind
		prepare func(*openRig) Stateid
	}{
		{"without the promise", rigV41, func(r *openRig) Stateid { return twice(r, modeR) }},
		{"with a record", rigSeqids, func(r *openRig) Stateid { return twice(r, modeW) }},
		{"with an unknown seqid", rigSeqids, func(r *openRig) Stateid { return r.revive("o") }},
		{"with seqid 1", rigSeqids, func(r *openRig) Stateid { return r.open("o", modeR, 0) }},
	} {
		r := loadedOpenRig(t, k.kind)
		_, needed := planLock(r, k.prepare(r))
		rigWant(r, "an open "+k.name+" is recorded", needed, false)
	}

	r := loadedOpenRig(t, rigSeqids)
	record, _ := planLock(r, Stateid{4, r.revive("restored").Other})
	rigWant(r, "the seqid of a restored open", issue{record.Seq, record.Request}, issue{seq: 4})

	first, last := r.request("o", modeR, 0), r.request("o", modeR, 0)
	r.run(first)
	l := r.beginLock(r.lockRequest(r.run(last).Stateid, "p"))
	record, _ = r.m.PlanLock(l)
	rigWant(r, "the record after two OPENs", record, r.recordOf(first, issue{2, requestOf(&last)}))
	r.m.LockPlanned(l)
	stored, _ := r.stored("o", first.Other)
	rigWant(r, "the stored modes", stored, sharePair{modeR, 0})
}
