package state

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestSlotRefusesFalseRetries repeats a sequence id for another caller, during the request and after it.
// Only the first caller may get the reply, and the next sequence id is open to any caller.
func TestSlotRefusesFalseRetries(t *testing.T) {
	caller, other := Fingerprint{UID: 1}, Fingerprint{UID: 2}
	for _, takenOver := range []bool{false, true} {
		m := newManager()
		_, s := confirm(t, m, 0, "a")
		if takenOver {
			s = failOver(t, m).Session(&s.ID)
		}
		begin := func(seq uint32, p Fingerprint, want Outcome, wantStatus proto.Status) {
			t.Helper()
			if got, st, _, _ := s.Begin(0, seq, p); got != want || st != wantStatus {
				t.Errorf("%d by %+v: got %v and %v, want %v and %v", seq, p, got, st, want, wantStatus)
			}
		}
		s.Begin(0, 1, caller)
		begin(1, other, Refuse, proto.ErrSeqFalseRetry)
		begin(1, caller, Park, proto.OK)
		begin(2, other, Park, proto.OK)
		s.End(0, []byte("reply"), nil)
		begin(1, other, Refuse, proto.ErrSeqFalseRetry)
		begin(1, caller, Replay, proto.OK)
		begin(2, other, Fresh, proto.OK)
	}
}

// TestSlotIDsAreBounded checks that the highest slot of a session can be used, and the next cannot.
func TestSlotIDsAreBounded(t *testing.T) {
	_, s := confirm(t, newManager(), 0, "a")
	highest, _, _, _ := s.Begin(s.HighestSlot(), 1, Fingerprint{})
	_, st, _, _ := s.Begin(s.HighestSlot()+1, 1, Fingerprint{})
	if s.HighestSlot() != 7 || highest != Fresh || st != proto.ErrBadslot {
		t.Errorf("slot %d yields %v, and the next %v", s.HighestSlot(), highest, st)
	}
}

// TestSlotReleasesLargeReplies caches a reply and then ends another request. The slot must reuse its
// buffer, unless that exceeds both 4 KiB and four times the new reply.
func TestSlotReleasesLargeReplies(t *testing.T) {
	for _, k := range []struct {
		first int
		next  []byte
		keeps bool
	}{
		{4096, make([]byte, 1), true},
		{4096, nil, true},
		{8192, make([]byte, 2048), true},
		{8192, make([]byte, 2047), false},
		{8192, nil, false},
	} {
		_, s := confirm(t, newManager(), 0, "a")
		s.Begin(0, 1, Fingerprint{})
		s.End(0, make([]byte, k.first), nil)
		s.Begin(0, 2, Fingerprint{})
		s.End(0, k.next, nil)
		_, _, reply, _ := s.Begin(0, 2, Fingerprint{})
		if size := cap(s.slots[0].reply); (size >= k.first) != k.keeps || !bytes.Equal(reply, k.next) {
			t.Errorf("after replies of %d and %d bytes, the slot has %d and replays %d", k.first, len(k.next), size, len(reply))
		}
	}
}

// TestUndoResumesParkedRetry undoes a request whose retry is parked. The retry must be resumed, and then be Fresh.
func TestUndoResumesParkedRetry(t *testing.T) {
	_, s := confirm(t, newManager(), 0, "a")
	s.Begin(0, 1, Fingerprint{})
	_, _, _, resumed := s.Begin(0, 1, Fingerprint{})
	s.Undo(0)
	if len(resumed) != 1 {
		t.Error("the retry is still parked")
	}
	if got, _, _, _ := s.Begin(0, 1, Fingerprint{}); got != Fresh {
		t.Errorf("got the outcome %v for the retry", got)
	}
}

// TestOnlyNextRequestDisplaces checks that a request loses its slot only to the next request, and only between Occupy and
// Vacate. The Vacate of a displaced request must leave the slot to its successor.
func TestOnlyNextRequestDisplaces(t *testing.T) {
	_, s := confirm(t, newManager(), 0, "a")
	first, next := &Occupant{Volume: 7}, &Occupant{Volume: 8}
	displace := func(what string, seq uint32, want *Occupant) {
		t.Helper()
		volume, abandoned := s.Abandoned(0, seq)
		if abandoned != (want != nil) || abandoned && volume != want.Volume {
			t.Errorf("%s: got the volume %d and %t", what, volume, abandoned)
		}
		s.Displace(0, seq)
		if busy := s.slots[0].busy; busy != (want == nil) {
			t.Errorf("%s: the slot is busy: %t", what, busy)
		}
	}
	s.Begin(0, 1, Fingerprint{})
	displace("before Occupy", 2, nil)
	s.Occupy(0, first)
	displace("a retry", 1, nil)
	displace("the next request", 2, first)

	s.Begin(0, 2, Fingerprint{})
	s.Occupy(0, next)
	if s.Vacate(0, first) || !s.AnyOccupant(func(o *Occupant) bool { return o == next }) {
		t.Error("the displaced request still has the slot, or has removed its successor")
	}
	if !s.Vacate(0, next) {
		t.Error("the successor has lost the slot")
	}
	displace("after Vacate", 3, nil)
}
