package nfs4

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// A backSlot is a slot of a back channel, whose reply cache is on the client. The goroutine that
// took it has exclusive use.
type backSlot struct {
	id    uint32
	order int    // the free slot with the lowest order is taken first
	seq   uint32 // the last sequence id that was answered
	used  bool   // the client has answered this front-end, so seq is correct
}

// maxSearch is how many sequence numbers are tried on a slot.
const maxSearch = 64

// search advances to the next sequence id after the client has refused one, because a previous
// front-end may have used the slot any number of times. It returns false if the slot must be
// abandoned.
func (s *backSlot) search() bool {
	s.seq++
	return !s.used && s.seq < maxSearch
}

// backSlots holds the slots of a back channel. A front-end uses as few as possible, and starts
// at one that depends on its epoch, so that the next front-end finds most of them unused.
type backSlots struct {
	free chan struct{} // one token for each slot in list
	none chan struct{} // closed when all slots are abandoned

	mu   sync.Mutex
	list []*backSlot // the idle slots
}

func (l *backSlots) init(n int, epoch uint32) {
	l.free, l.none = make(chan struct{}, n), make(chan struct{})
	for i := range n {
		l.put(&backSlot{id: uint32((i + int(epoch)) % n), order: i})
	}
}

// count returns the number of slots, including abandoned ones.
func (l *backSlots) count() int { return cap(l.free) }

// take waits for an idle slot. It returns errNoPath if all are abandoned, or the error of ctx.
func (l *backSlots) take(ctx context.Context) (*backSlot, error) {
	select {
	case <-l.free:
	case <-l.none:
		return nil, errNoPath
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := slices.MinFunc(l.list, func(a, b *backSlot) int { return cmp.Compare(a.order, b.order) })
	l.list = slices.DeleteFunc(l.list, func(o *backSlot) bool { return o == s })
	return s, nil
}

// put returns a slot to the idle list.
func (l *backSlots) put(s *backSlot) {
	l.mu.Lock()
	l.list = append(l.list, s)
	l.mu.Unlock()
	l.free <- struct{}{}
}
