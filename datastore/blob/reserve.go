package blob

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Limits of reservations.
const (
	// MoveSlots is how many moves a store receives at a time, from all volumes together.
	MoveSlots = 2
	// ReservationLife is how long a reservation lasts unless it is renewed.
	ReservationLife = 10 * time.Second
)

// A Reservation asks a store for a slot and for the room to receive a replica set.
//
// Reservations only schedule moves, and no copy's safety depends on them. A store keeps them in
// memory, and a renewal repeats the whole request. A restart or a delayed release therefore drops a
// reservation until its next renewal, and a lost reply or a dead leader wastes a slot for
// ReservationLife. A store therefore accepts pulls without a reservation.
//
// Clients may write into reserved room. The move then ends above their watermark, by its own size
// at most, and the clients have stored more than if the move had finished first.
type Reservation struct {
	Group cluster.GroupID
	Set   cluster.ReplicaSetID
	Bytes uint64 // still to be copied
	// Rank is lower for more urgent moves. A store serves only the lowest rank that asks.
	Rank uint8
	// Upkeep allows the move to fill the store up to Marks.Upkeep instead of Marks.Data.
	Upkeep bool
	// KeepFree is how many bytes must stay free after the move, if that is more than the watermark keeps.
	KeepFree uint64
}

func (r *Reservation) sameSet(o *Reservation) bool { return r.Group == o.Group && r.Set == o.Set }

func (r *Reservation) head(op byte, id cluster.StoreID) *head {
	h := &head{op: op, store: id, set: r.Set, blob: cluster.BlobID(r.KeepFree), shard: r.Rank, off: uint32(r.Bytes >> 32), n: uint32(r.Bytes)}
	if r.Upkeep {
		h.flags = putUpkeep
	}
	return h
}

func (h *head) reservation(g cluster.GroupID) Reservation {
	return Reservation{
		Group: g, Set: h.set, Rank: h.shard, Bytes: uint64(h.off)<<32 | uint64(h.n), Upkeep: h.flags&putUpkeep != 0, KeepFree: uint64(h.blob),
	}
}

// Reserve obtains or renews a reservation. granted is false while other moves have the store's slots
// or its room, and after a more urgent move has taken the reservation away.
//
// Errors: ENOSPC (the bytes would not fit even without the other moves), EDISK.
func (c *Client) Reserve(ctx context.Context, addr string, id cluster.StoreID, r Reservation) (granted bool, err error) {
	if st := c.store(id); st != nil {
		return c.local.reserve(id, st, r)
	}
	reply, err := c.call(ctx, addr, r.Group, r.head(opReserve, id))
	if err != nil {
		return false, err
	}
	defer reply.free()
	if len(reply.Head) != 1 {
		return false, cluster.ECORRUPT
	}
	return reply.Head[0] == 1, nil
}

// Release ends the reservation of a set, if the store has one.
func (c *Client) Release(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, set cluster.ReplicaSetID) error {
	r := Reservation{Group: g, Set: set}
	if c.Hosts(id) {
		c.local.disk(id).slots.release(r)
		return nil
	}
	reply, err := c.call(ctx, addr, g, r.head(opRelease, id))
	if err == nil {
		reply.free()
	}
	return err
}

func (s *Server) reserve(id cluster.StoreID, st Store, r Reservation) (granted bool, err error) {
	if w, ok := st.(watched); ok {
		err = w.Unresponsive()
	}
	if errors.Join(err, st.Failed()) != nil {
		return false, cluster.EDISK
	}
	slots := &s.disk(id).slots
	if slots.renew(r) {
		return true, nil
	}
	u := st.Usage()
	if u.Capacity == 0 {
		return false, cluster.EDISK
	}
	floor := r.KeepFree
	if m := s.marks.Load(); m != nil {
		floor = max(floor, m.floor(u.Capacity, r.Upkeep))
	}
	room := u.Free - min(u.Free, floor)
	if r.Bytes > room {
		return false, fmt.Errorf("blob: %d bytes are needed, and %d are free below the watermark: %w", r.Bytes, room, cluster.ENOSPC)
	}
	return slots.take(r, room), nil
}

// slots holds the reservations of one store. There are at most MoveSlots, all of one rank.
type slots struct {
	mu   sync.Mutex
	held []slot
}

type slot struct {
	Reservation
	expires time.Time
}

// renew extends a reservation that covers r, and reports whether there is one.
func (s *slots) renew(r Reservation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for i, h := range s.held {
		covers := h.Rank == r.Rank && h.Upkeep == r.Upkeep && h.Bytes >= r.Bytes
		if h.sameSet(&r) && covers && now.Before(h.expires) {
			s.held[i] = slot{Reservation: r, expires: now.Add(ReservationLife)}
			return true
		}
	}
	return false
}

// take gives r a slot if r fits into room beside the moves of its rank. Less urgent moves then lose
// their slots, which their next renewal tells them.
func (s *slots) take(r Reservation, room uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	var kept []slot
	for _, h := range s.held {
		switch {
		case h.sameSet(&r), h.Rank > r.Rank, !now.Before(h.expires):
		case h.Rank < r.Rank:
			return false
		default:
			kept = append(kept, h)
			room -= min(room, h.Bytes)
		}
	}
	if len(kept) == MoveSlots || r.Bytes > room {
		return false
	}
	s.held = append(kept, slot{Reservation: r, expires: now.Add(ReservationLife)})
	return true
}

func (s *slots) release(r Reservation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = slices.DeleteFunc(s.held, func(h slot) bool { return h.sameSet(&r) })
}
