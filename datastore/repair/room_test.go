package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A roomRig moves set 1 off store 1. The target gives its answers in turn, and repeats the last.
type roomRig struct {
	*world
	rooms     Rooms
	answers   []error // nil grants, and ErrBusy does not
	asked     uint64  // bytes of the last request
	releases  int
	leftovers []string
}

func newRoomRig(t *testing.T, answers ...error) *roomRig {
	r := &roomRig{world: newWorld(t, "", "", 0), answers: answers}
	for id := range cluster.StoreID(4) {
		r.stores = append(r.stores, Store{ID: id + 1, Up: true})
		r.copies[id+1] = map[cluster.BlobKey]Copy{}
	}
	r.sets = []Set{{ID: 1, Members: []cluster.StoreID{1, 2}, Copies: 2, Epoch: 1}}
	r.commit(1, 0)
	r.commit(1, 1)
	r.rooms.Targets = r
	r.rooms.Leftovers = func(_ cluster.ReplicaSetID, id cluster.StoreID, replaced bool) {
		r.leftovers = append(r.leftovers, fmt.Sprint(id, replaced))
	}
	return r
}

func (r *roomRig) Reserve(_ context.Context, _ *Move, bytes uint64) (bool, error) {
	r.asked = bytes
	err := r.answers[0]
	if len(r.answers) > 1 {
		r.answers = r.answers[1:]
	}
	if err == ErrBusy {
		return false, nil
	}
	return err == nil, err
}

func (r *roomRig) Release(context.Context, *Move) error {
	r.releases++
	return nil
}

func (r *roomRig) moveTo(to cluster.StoreID) error {
	var p Progress
	p.AllBlobs.Store(2)
	p.AllBytes.Store(2001)
	return r.rooms.carry(bg, &mover{volume: r.world, stores: r.world, pulls: 1}, Move{Set: r.sets[0], Reason: Drain, From: 1, To: to}, &p)
}

// TestMoveUnderReservation runs a move whose pulls take a minute, against each answer of its target.
func TestMoveUnderReservation(t *testing.T) {
	moved := []string{"1 true"}
	for name, x := range map[string]struct {
		answers   []error
		want      error
		epoch     uint32
		releases  int
		leftovers []string
	}{
		"no room":          {answers: []error{cluster.ENOSPC}, want: ErrNoRoom, epoch: 1},
		"no slot":          {answers: []error{ErrBusy}, want: ErrBusy, epoch: 1},
		"a slot frees":     {answers: []error{ErrBusy, ErrBusy, nil}, epoch: 3, releases: 1, leftovers: moved},
		"replies are lost": {answers: []error{nil, cluster.EAGAIN}, epoch: 3, releases: 1, leftovers: moved},
		"displaced":        {answers: []error{nil, nil, ErrBusy}, want: ErrBusy, epoch: 2, releases: 1, leftovers: []string{"3 false"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRoomRig(t, x.answers...)
			r.hang = make(chan struct{})
			defer time.AfterFunc(time.Minute, func() { close(r.hang) }).Stop()
			if err := r.moveTo(3); !errors.Is(err, x.want) {
				t.Errorf("%s: got %v, want %v", name, err, x.want)
			}
			if r.sets[0].Epoch != x.epoch || r.releases != x.releases || !slices.Equal(r.leftovers, x.leftovers) {
				t.Errorf("%s: epoch %d, %d releases, leftovers %q", name, r.sets[0].Epoch, r.releases, r.leftovers)
			}
		})
	}
}

// TestUnfinishedMove stops a move after one of its two blobs. The move counts as abandoned after a
// while. Resuming it needs room for one blob, and a move to another store ends it with a new epoch.
func TestUnfinishedMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoomRig(t, nil, cluster.ENOSPC, nil)
		r.onPull = func(cluster.BlobID, cluster.StoreID) {
			r.dieAt = r.calls + 1
			if r.rooms.Abandoned(1, true) || r.rooms.Stalled(2) {
				t.Error("a running move counts as abandoned, or repair as stalled")
			}
		}
		if err := r.moveTo(3); !errors.Is(err, errDied) {
			t.Fatal(err)
		}
		r.onPull, r.dieAt = nil, 0
		for _, after := range []time.Duration{0, resumeWithinIfFull, resumeWithin} {
			time.Sleep(after)
			if own, other := r.rooms.Stalled(1), r.rooms.Stalled(2); own != (after == resumeWithin) || other != (after > 0) {
				t.Errorf("after %v: stalled for the move's set: %v, and for another set: %v", after, own, other)
			}
			ifFull, otherwise := r.rooms.Abandoned(1, true), r.rooms.Abandoned(1, false)
			if ifFull != (after > 0) || otherwise != (after == resumeWithin) {
				t.Errorf("after %v: abandoned on a full store: %v, and on others: %v", after, ifFull, otherwise)
			}
		}
		r.sets[0].Begun = 3
		if err := r.moveTo(3); !errors.Is(err, ErrNoRoom) || r.asked != 1001+copyHeader {
			t.Errorf("resuming asked for %d bytes, and got %v", r.asked, err)
		}
		r.leftovers = nil
		if err := r.moveTo(4); err != nil {
			t.Fatal(err)
		}
		if r.sets[0].Epoch != 4 || !slices.Equal(r.leftovers, []string{"3 false", "1 true"}) {
			t.Errorf("epoch %d, leftovers %q", r.sets[0].Epoch, r.leftovers)
		}
	})
}
