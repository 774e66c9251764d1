package collect

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A leftover is a copy of a live blob on a store that is not the member for that copy or shard. It
// is deleted under two conditions, which are checked at a read index that is newer than its listing.
//
// First, no move can count on it (mayBeCounted). A move works at one epoch of a read-only set. It
// counts only copies of that epoch or a later one, rewrites the others, and commits only if the set
// still has that epoch. A blob's epoch never falls. So if the set is writable, or has passed the
// copy's epoch, every move that has counted the copy will fail to commit, whichever leader runs it.
// A move that can commit rewrites the copy first, and Stores.DeleteMoved skips a rewritten copy
// however late the request arrives. No clock and no reservation takes part in this argument.
//
// Second, the blob does not need it (dispensable). Only the copies of members count for that, so two
// leftovers never vouch for each other. An index also lists copies with bad blocks, so the members
// prove their copies by reading them. A blob that a move has left behind has no home, and keeps every copy.
type leftover struct {
	Copy
	store cluster.StoreID
	home  Home
	// replaced means that a move has just given a verified copy to the store's successor.
	replaced bool
}

// leftoverOf reports whether a store's copy is a leftover.
func (c *Collector) leftoverOf(id cluster.StoreID, x Copy) (l leftover, ok bool) {
	h, ok := c.cfg.Volume.Home(x.Key.Blob)
	if !ok || len(h.Members) == 0 {
		return l, false
	}
	l = leftover{Copy: x, store: id, home: h}
	i := slices.Index(h.Members, id)
	return l, i < 0 || l.keyAt(i) != x.Key
}

// keyAt returns the key under which member i has the blob.
func (l *leftover) keyAt(i int) cluster.BlobKey {
	set := Set{Code: l.home.Code}
	return set.key(l.Key.Group, l.Key.Blob, i)
}

// mayBeCounted reports whether a move that can still commit may count on the copy.
func (l *leftover) mayBeCounted() bool {
	return mutation.CollectSettled.Holds() && !l.home.Settled && l.Epoch >= l.home.Epoch
}

// An Inspector examines stores for the decision to delete a leftover.
type Inspector interface {
	// Intact is like Stores.Has, but the store reads and verifies its copy.
	Intact(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool
	// Full reports whether a store refuses the writes of clients.
	Full(id cluster.StoreID) bool
}

// A copyCheck is Stores.Has or Inspector.Intact.
type copyCheck = func(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool

// allPass reports whether the copies of the members with the given indexes pass a check.
func (l *leftover) allPass(ctx context.Context, members []int, check copyCheck) bool {
	length, crc := l.home.Len, l.home.CRC
	if l.home.Code.Valid() {
		length, crc = l.home.Code.ShardLen(length), 0
	}
	for _, i := range members {
		if !check(ctx, l.home.Members[i], l.keyAt(i), length, crc) {
			return false
		}
	}
	return true
}

// dispensable reports whether the members of the blob's set can do without a leftover.
func (c *Collector) dispensable(ctx context.Context, l *leftover) bool {
	if mutation.CollectEverywhere.Broken() {
		return true
	}
	up := c.reachable(l)
	if !c.enough(l, len(up)) || !l.allPass(ctx, up, c.cfg.Stores.Has) {
		return false
	}
	return mutation.CollectIntact.Broken() || l.allPass(ctx, l.witnesses(up), c.cfg.Inspector.Intact)
}

// reachable returns the indexes of the members that are up.
func (c *Collector) reachable(l *leftover) (up []int) {
	for i, m := range l.home.Members {
		if c.cfg.Stores.Up(m) {
			up = append(up, i)
		}
	}
	return up
}

// enough reports whether so many reachable members make a leftover needless. If some are missing, the
// others must survive one more failure. As a last resort it suffices that they can read the blob: on a
// full store, while repair is stuck. Leftovers could otherwise take the room for that repair for ever.
func (c *Collector) enough(l *leftover, up int) bool {
	if up == len(l.home.Members) {
		return true
	}
	spare := up - l.home.Code.Takes()
	if spare != 0 {
		return spare > 0
	}
	return c.cfg.Inspector.Full(l.store) && c.cfg.Moves.Stuck(l.home.Set, l.home.Members)
}

// witnesses returns those of the reachable members that must read their copies. In a complete set,
// one member with the leftover's bytes is enough. A move that has just verified and stored those bytes
// makes the read unnecessary, unless the set has no other member.
func (l *leftover) witnesses(up []int) []int {
	if len(up) < len(l.home.Members) {
		return up
	}
	if l.replaced && len(up) > 1 {
		return nil
	}
	first := int(uint64(l.Key.Blob) % uint64(len(up))) // spreads the reads
	for _, i := range slices.Concat(up[first:], up[:first]) {
		if l.keyAt(i) == l.Key {
			return []int{i}
		}
	}
	return up
}

// deleteLeftovers deletes those of a store's leftovers that nothing needs. held reports that some
// stay for a move.
func (c *Collector) deleteLeftovers(ctx context.Context, id cluster.StoreID, list []leftover) (held bool, err error) {
	goes := make([]bool, len(list))
	var checks errgroup.Group
	checks.SetLimit(c.cfg.Parallel)
	for i := range list {
		switch l := &list[i]; {
		case l.mayBeCounted():
			held = true
			c.hold(l)
		case c.cfg.Parallel <= 1: // the simulators allow no goroutines
			goes[i] = c.dispensable(ctx, l)
		default:
			checks.Go(func() error {
				goes[i] = c.dispensable(ctx, l)
				return nil
			})
		}
	}
	_ = checks.Wait() // the goroutines always return nil
	var moved []Copy
	for i := range list {
		if goes[i] {
			moved = append(moved, list[i].Copy)
		}
	}
	if len(moved) == 0 {
		return held, nil
	}
	if err := c.cfg.Stores.DeleteMoved(ctx, id, c.cfg.Group, moved); err != nil {
		return held, err
	}
	c.moved.Add(uint64(len(moved)))
	c.cfg.Logger.Debug("deleted moved replicas", "store", id, "blobs", len(moved))
	return held, nil
}
