package repair

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A queriedResizer answers the queries of a plan.
type queriedResizer struct {
	Resizer
	transferable bool
}

func (r queriedResizer) CanTransfer(cluster.ReplicaSetID, cluster.BlobID) bool { return r.transferable }

// TestMovesAndResizingTakeTurns checks, for a set with a lost member and a failed move, that either
// its next move or its resizing can go ahead, but never both.
func TestMovesAndResizingTakeTurns(t *testing.T) {
	stores := []Store{{ID: 1, Node: "a", Lost: true}, {ID: 2, Node: "b", Up: true, Capacity: 1000}, {ID: 3, Node: "c", Up: true, Capacity: 1000}}
	for name, c := range map[string]struct {
		set                 Set
		transferable, moves bool
	}{
		"slightly too large":   {set: Set{Counted: true, Blobs: 9, Bytes: 20}, transferable: true, moves: true},
		"far too large":        {set: Set{Counted: true, Blobs: 9, Bytes: 21}, transferable: true},
		"one large blob":       {set: Set{Counted: true, Blobs: 1, Bytes: 99}, transferable: true, moves: true},
		"blobs that must stay": {set: Set{Counted: true, Blobs: 9, Bytes: 99}, moves: true},
		"not counted":          {transferable: true},
	} {
		s := c.set
		s.ID, s.Members, s.Copies, s.Used = 1, []cluster.StoreID{1, 2}, 2, true
		r := New(Config{Resizer: queriedResizer{transferable: c.transferable}})
		r.movedAt[s.ID] = time.Now()
		in := Input{Sets: []Set{s}, Stores: stores, Pause: map[cluster.ReplicaSetID]string{}}
		r.holdOversized(&in)
		moves := len(NewPlan(&in).Moves) > 0
		resizes := c.transferable && len(r.atRest(in.Sets, indexStores(stores))) > 0
		if moves != c.moves || resizes == moves {
			t.Errorf("%s: moves %v, is resized %v", name, moves, resizes)
		}
	}
}

// TestClosedSetsServeNoWriter checks that closed sets neither replace open sets nor are reused for them.
func TestClosedSetsServeNoWriter(t *testing.T) {
	in := Input{
		Stores: []Store{{ID: 1, Node: "a", Up: true}, {ID: 2, Node: "b", Up: true}, {ID: 3, Node: "c", Up: true}},
		Codes:  []cluster.Code{{K: 2, M: 1}},
	}
	in.Sets = NewPlan(&in).Put
	for i := range in.Sets {
		s := &in.Sets[i]
		s.ID, s.Closed = cluster.ReplicaSetID(i+1), true
	}
	in.Sets[0].Members = []cluster.StoreID{9}
	put := NewPlan(&in).Put
	if len(put) != len(in.Sets) || slices.ContainsFunc(put, func(s Set) bool { return s.ID != 0 }) {
		t.Errorf("beside %d closed sets, the plan puts %+v", len(in.Sets), put)
	}
}
