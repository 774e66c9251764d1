package collect

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Moves is what a Collector needs to free the leftovers of single moves.
type Moves interface {
	// Blobs returns up to n blobs of a set that have ids above after, by id.
	Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) []cluster.BlobID
	// Unsettled returns the read-only sets.
	Unsettled() []cluster.ReplicaSetID
	// Abandoned reports whether the move of a set to a store is unlikely to go on. A wrong answer
	// costs only that move's progress.
	Abandoned(set cluster.ReplicaSetID, store cluster.StoreID) bool
	// Stuck reports whether each member of a set is up or lost, and yet repair makes no attempt.
	Stuck(set cluster.ReplicaSetID, members []cluster.StoreID) bool
	// Fence gives a read-only set a new epoch, if it still has this one.
	Fence(ctx context.Context, set cluster.ReplicaSetID, epoch uint32) error
}

const (
	// maxSweeps bounds the queued sweeps, and the places whose leftovers stay for a move. The search
	// for orphans finds what a dropped or failed sweep has missed.
	maxSweeps = 1024
	// sweepPage is how many copies a sweep lists at a time. It is small, because most can be of other sets.
	sweepPage = 64
	// sweepTimeout bounds one batch, so that a store that hangs does not stop the delete queues.
	sweepTimeout = time.Minute
)

// A place is a store's part of a set.
type place struct {
	set   cluster.ReplicaSetID
	store cluster.StoreID
}

// A sweep deletes the leftovers of one place.
type sweep struct {
	place
	replaced bool // see leftover
	asked    time.Time
	after    cluster.BlobID // where the sweep resumes
}

// A heldCopy stands for the leftovers of a place that a move may count on.
type heldCopy struct {
	Copy
	since time.Time
}

// Sweep asks the Schedule to delete a store's needless copies of a set, at a cost that follows the
// size of the set. replaced means that a move has just replaced this member. Sweep may be called
// concurrently with a step.
func (c *Collector) Sweep(set cluster.ReplicaSetID, store cluster.StoreID, replaced bool) {
	if !c.cfg.Stores.Up(store) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sweeps) < maxSweeps {
		c.sweeps = append(c.sweeps, &sweep{set: set, store: store, replaced: replaced, asked: time.Now()})
	}
}

// inherit begins a term of leadership. The unfinished moves of earlier leaders may have filled
// stores, which cannot wait for the search.
func (c *Collector) inherit() {
	clear(c.held)
	c.mu.Lock()
	for _, w := range c.sweeps {
		w.replaced = false // the move may have ended long ago
	}
	c.mu.Unlock()
	sets := c.cfg.Moves.Unsettled()
	for _, id := range c.cfg.Stores.All() {
		if len(sets) > 0 && c.cfg.Inspector.Full(id) {
			for _, set := range sets {
				c.Sweep(set, id, false)
			}
		}
	}
}

// hold notes a leftover that stays for a move, so that reviewHeld notices the end of that move.
func (c *Collector) hold(l *leftover) {
	p := place{set: l.home.Set, store: l.store}
	if _, known := c.held[p]; !known && len(c.held) < maxSweeps {
		c.held[p] = heldCopy{Copy: l.Copy, since: time.Now()}
	}
}

// reviewHeld sweeps the places whose moves have ended, and ends the moves that are abandoned. A new
// leader has the time of grace to resume a move.
//
// An unfinished move keeps its copies for ten minutes, in case it resumes, or for about half a minute on a full
// disk.
func (c *Collector) reviewHeld(ctx context.Context, grace time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	for p, x := range c.held {
		l, ok := c.leftoverOf(p.store, x.Copy)
		if ok && l.mayBeCounted() {
			if time.Since(x.since) < grace || !c.cfg.Moves.Abandoned(l.home.Set, p.store) || !c.fence(ctx, &l) {
				continue
			}
		}
		delete(c.held, p)
		c.Sweep(p.set, p.store, false)
	}
}

// fence ends the move that made a leftover, and reports whether it did. While the set has too few
// members, the copies would stay anyway, and so the move keeps its progress.
func (c *Collector) fence(ctx context.Context, l *leftover) bool {
	if !c.enough(l, len(c.reachable(l))) {
		return false
	}
	err := c.cfg.Moves.Fence(ctx, l.home.Set, l.home.Epoch)
	if err != nil {
		c.cfg.Logger.Debug("failed to end an abandoned move", "set", uint32(l.home.Set), "err", err)
	}
	return err == nil
}

// stepSweeps works on the sweeps for a short time, and reports whether more are due. A sweep waits
// for Pace.Garbage, so that reads which have just looked up the old members need no second try.
func (c *Collector) stepSweeps(ctx context.Context, pace Pace) (more bool) {
	end := time.Now().Add(pace.Orphans / burstShare)
	for ctx.Err() == nil {
		w := c.firstSweep()
		if w == nil || time.Since(w.asked) < pace.Garbage {
			return false
		}
		done, err := c.sweepBatch(ctx, w)
		if err != nil {
			c.errors.Add(1)
			c.missed[w.store] = true
			c.cfg.Logger.Debug("failed to delete the leftovers of a move", "set", uint32(w.set), "store", w.store, "err", err)
		}
		if done || err != nil {
			c.mu.Lock()
			c.sweeps = c.sweeps[1:]
			c.mu.Unlock()
		}
		if time.Now().After(end) {
			return true
		}
	}
	return false
}

func (c *Collector) firstSweep() *sweep {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sweeps) == 0 {
		return nil
	}
	return c.sweeps[0]
}

// sweepBatch deletes the leftovers among the set's next blobs. A move copies blobs in the order of
// their ids, so a batch without leftovers is the last.
func (c *Collector) sweepBatch(ctx context.Context, w *sweep) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	blobs := c.cfg.Moves.Blobs(w.set, w.after, c.cfg.Batch)
	if len(blobs) == 0 || !c.cfg.Stores.Up(w.store) {
		return true, nil
	}
	w.after = blobs[len(blobs)-1]
	copies, err := c.copiesOf(ctx, w.store, blobs)
	if err != nil || len(copies) == 0 {
		return true, err
	}
	if err := c.cfg.Volume.Sync(ctx); err != nil {
		return true, err
	}
	var list []leftover
	for _, x := range copies {
		if l, ok := c.leftoverOf(w.store, x); ok {
			l.replaced = w.replaced
			list = append(list, l)
		}
	}
	held, err := c.deleteLeftovers(ctx, w.store, list)
	return held || len(list) == 0, err
}

// copiesOf returns a store's copies of blobs, which are in order. It skips the store's other blobs,
// and so makes about one request for each blob at worst.
func (c *Collector) copiesOf(ctx context.Context, id cluster.StoreID, blobs []cluster.BlobID) (copies []Copy, err error) {
	var after cluster.BlobKey
	for len(blobs) > 0 {
		if after.Blob < blobs[0] {
			after = cluster.BlobKey{Group: c.cfg.Group, Blob: blobs[0] - 1, Shard: ^uint8(0)}
		}
		page, err := c.cfg.Stores.List(ctx, id, c.cfg.Group, after, sweepPage)
		if err != nil {
			return nil, err
		}
		for _, x := range page {
			for len(blobs) > 0 && blobs[0] < x.Key.Blob {
				blobs = blobs[1:]
			}
			if len(blobs) > 0 && blobs[0] == x.Key.Blob {
				copies = append(copies, x)
			}
			after = x.Key
		}
		if len(page) < sweepPage {
			break
		}
	}
	return copies, nil
}
