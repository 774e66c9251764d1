package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// allSharePairs returns the modes that an OPEN can ask for.
func allSharePairs() (all []sharePair) {
	for _, access := range []uint32{modeR, modeW, modeRW} {
		for _, deny := range []uint32{0, modeR, modeW, modeRW} {
			all = append(all, sharePair{access, deny})
		}
	}
	return all
}

func (p sharePair) conflictsWith(q sharePair) bool {
	return p.access&q.deny != 0 || p.deny&q.access != 0
}

func (p sharePair) union(q sharePair) sharePair {
	return sharePair{p.access | q.access, p.deny | q.deny}
}

// TestShareReservationsOfTwoOwners opens a file with each pair of modes. Both steps of the second OPEN must refuse
// it if one open denies the other's access (RFC 8881 §9.7), and closed opens must leave nothing behind.
func TestShareReservationsOfTwoOwners(t *testing.T) {
	r := newOpenRig(t, rigV41)
	for _, first := range allSharePairs() {
		held := r.open("first", first.access, first.deny)
		for _, later := range allSharePairs() {
			want := proto.OK
			if first.conflictsWith(later) {
				want = proto.ErrShareDenied
			}
			a := r.request("later", later.access, later.deny)
			planned := r.plan(a)
			opened, registered := r.m.Open(r.c, &a, false)
			if planned != want || registered != want {
				t.Fatalf("%v after %v is planned with %v and registered with %v, want %v", later, first, planned, registered, want)
			}
			if want == proto.OK {
				rigWant(r, "the modes of both opens", r.reserved(), first.union(later))
				r.close(opened.Stateid)
			}
			rigWant(r, "the modes of the first open", r.reserved(), first)
		}
		r.close(held)
		rigWant(r, "the indexed files", len(r.m.shares.shards[r.m.shares.shard(r.file)].m), 0)
	}
}

// TestShareReservationsOfOneOwner lets one owner open a file twice, with each pair of modes. The second OPEN must
// conflict like another owner's (RFC 8881 §18.16.3), or else add its modes, and be recorded if the record lacks them.
func TestShareReservationsOfOneOwner(t *testing.T) {
	r := newOpenRig(t, rigV41)
	for _, first := range allSharePairs() {
		for _, later := range allSharePairs() {
			sid := r.open("o", first.access, first.deny)
			a := r.request("o", later.access, later.deny)
			if first.conflictsWith(later) {
				rigWant(r, "an OPEN that conflicts with its owner's open", r.plan(a), proto.ErrShareDenied)
				r.close(sid)
				continue
			}
			both, out := first.union(later), r.run(a)
			stored, _ := r.stored("o", sid.Other)
			wantStored := both
			if both == (sharePair{modeR, 0}) {
				wantStored = sharePair{}
			}
			if out.Stateid != (Stateid{2, sid.Other}) || out.Fresh || out.stored != (both != first) || stored != wantStored {
				t.Fatalf("%v after %v: %+v, and the record has %v", later, first, out, stored)
			}
			rigWant(r, "the modes to record", sharePair{uint32(out.record.Access), uint32(out.record.Deny)}, both)
			rigWant(r, "the reserved modes", r.reserved(), both)
			r.close(out.Stateid)
			rigWant(r, "the reserved modes after CLOSE", r.reserved(), sharePair{})
		}
	}
}

// TestShareChangeBesideConflict sets up two opens that conflict, as different front-ends can grant them. An open
// must be able to keep or give up its modes, but not to gain any while it conflicts.
func TestShareChangeBesideConflict(t *testing.T) {
	own, other := sharePair{modeR, modeR}, sharePair{modeW, modeR}
	for _, k := range []struct {
		to   sharePair
		want proto.Status
	}{
		{own, proto.OK},
		{sharePair{modeR, 0}, proto.OK},
		{sharePair{modeRW, modeR}, proto.ErrShareDenied},
		{sharePair{modeR, modeRW}, proto.ErrShareDenied},
	} {
		r := loadedOpenRig(t, rigV41)
		r.restore("own", own.access, own.deny, issue{})
		r.restore("other", other.access, other.deny, issue{})
		checked := r.m.shares.check(r.file, own.access, own.deny, k.to.access, k.to.deny)
		changed := r.m.shares.change(r.file, own.access, own.deny, k.to.access, k.to.deny)
		if checked != k.want || changed != (k.want == proto.OK) {
			t.Errorf("to %v: checked with %v, changed %v, want %v", k.to, checked, changed, k.want)
		}
	}
}

// TestShareConflictAfterPlan lets another owner deny writing between the two steps of an upgrade. The upgrade must
// fail and gain nothing. While the deny mode is being released, a further OPEN must be delayed instead of refused.
func TestShareConflictAfterPlan(t *testing.T) {
	r := newOpenRig(t, rigV41)
	sid := r.open("o", modeR, 0)
	upgrade := r.request("o", modeW, 0)
	_, _, st := r.m.PlanOpen(r.c, &upgrade)
	r.ok("PlanOpen", st)
	r.open("denier", modeR, modeW)
	_, st = r.m.Open(r.c, &upgrade, true)
	rigWant(r, "the upgrade", st, proto.ErrShareDenied)
	rigWant(r, "a WRITE", r.use(sid, modeW), proto.ErrOpenmode)

	r.m.BeginRelease(r.file)
	rigWant(r, "a conflict during the release", r.plan(upgrade), proto.ErrDelay)
	rigWant(r, "a reader during the release", r.plan(r.request("reader", modeR, 0)), proto.OK)
	r.m.EndRelease(r.file)
	rigWant(r, "a conflict after the release", r.plan(upgrade), proto.ErrShareDenied)
}

// TestShareListOfOpens closes three opens of a file in each order. The file must list exactly the remaining opens.
func TestShareListOfOpens(t *testing.T) {
	r := newOpenRig(t, rigV41)
	for _, order := range []string{"abc", "acb", "bac", "bca", "cab", "cba"} {
		owners := strings.Split(order, "")
		sids := map[string]Stateid{}
		for _, owner := range []string{"a", "b", "c"} {
			sids[owner] = r.open(owner, modeR, 0)
		}
		for i, owner := range owners {
			r.close(sids[owner])
			var listed []string
			r.m.shares.each(r.file, func(o *Open) { listed = append(listed, o.owner) })
			slices.Sort(listed)
			rigWant(r, "the listed opens", listed, slices.Sorted(slices.Values(owners[i+1:])))
		}
	}
}

// TestShareReservationsAreByFile opens and restores other generations of an inode, which are in the same shard.
// Each generation must keep its own reservation.
func TestShareReservationsAreByFile(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	opened, restored := *r, *r
	opened.file.Gen++
	restored.file.Gen--
	r.open("o", modeR, modeRW)
	opened.open("o", modeW, modeR)
	restored.restore("o", modeRW, modeW, issue{})
	rigWant(r, "the first file", r.reserved(), sharePair{modeR, modeRW})
	rigWant(r, "the opened file", opened.reserved(), sharePair{modeW, modeR})
	rigWant(r, "the restored file", restored.reserved(), sharePair{modeRW, modeW})
}
