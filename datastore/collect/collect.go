package collect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Set is a replica set of the volume.
type Set struct {
	ID      cluster.ReplicaSetID
	Epoch   uint32 // increases with each change
	Members []cluster.StoreID
	// Code is set if the set is erasure-coded. Member i then has shard i+1 of each blob.
	Code cluster.Code
}

// key returns the key under which member i has a blob of the set.
func (s *Set) key(g cluster.GroupID, b cluster.BlobID, i int) cluster.BlobKey {
	k := cluster.BlobKey{Group: g, Blob: b}
	if !s.Code.IsZero() {
		k.Shard = uint8(i + 1)
	}
	return k
}

// A Freed blob is in a delete queue.
type Freed struct {
	Blob  cluster.BlobID
	Index uint64 // Raft index of the command that queued it
}

// A Copy is one store's replica or shard of a blob.
type Copy struct {
	Key   cluster.BlobKey
	Set   cluster.ReplicaSetID // the set that it was written to
	Epoch uint32               // the set's epoch at that time
	Len   uint32               // bytes
	CRC   uint32               // crc32c of the whole copy
}

// A Home says where the copies of a blob belong.
type Home struct {
	Members []cluster.StoreID
	// Code is set if the blob is erasure-coded. Member i then has shard i+1.
	Code cluster.Code
	Len  uint32 // bytes
	CRC  uint32 // crc32c of the whole blob
	// Settled is true if repair is not filling a new member of the set.
	Settled bool
	Set     cluster.ReplicaSetID
	Epoch   uint32 // of the set; if it is 0, an unsettled set keeps all its leftovers
}

// A Volume is the state machine of the volume's group.
type Volume interface {
	// Sync waits until everything committed before the call is applied here.
	Sync(ctx context.Context) error
	// Applied returns the last applied index.
	Applied() uint64
	// SetsWithGarbage returns at least the sets whose delete queues are not empty.
	SetsWithGarbage() []Set
	// DistinctSets returns at least one set for each combination of members.
	DistinctSets() []Set
	// SetChanges returns a number that changes with the members or the state of any set.
	SetChanges() uint64
	// Garbage returns up to n blobs of a set's delete queue in id order, starting at from.
	Garbage(set cluster.ReplicaSetID, from cluster.BlobID, n int) []Freed
	// Deletable reports whether no record names the blob, and none can in the
	// future. It may be in a delete queue.
	Deletable(b cluster.BlobID) bool
	// Home returns where the copies of a referenced blob belong. ok is false if the blob is not
	// referenced, is not stored on a replica set, or was left behind by a move that found no good copy.
	Home(b cluster.BlobID) (h Home, ok bool)
	// Collected removes blobs from a set's delete queue.
	Collected(ctx context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error
}

// Stores gives access to the stores of all nodes.
type Stores interface {
	// All returns the stores of the cluster.
	All() []cluster.StoreID
	// Up reports whether a store is thought to be reachable.
	Up(id cluster.StoreID) bool
	// List returns up to n of a store's copies in a group that follow a key.
	List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]Copy, error)
	// Has reports whether a store has a copy with the given length and checksum. The checksum is
	// ignored for a shard, because the metadata does not record it.
	Has(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool
	// DeleteMoved deletes those of the copies that have not changed since they were listed.
	DeleteMoved(ctx context.Context, id cluster.StoreID, g cluster.GroupID, copies []Copy) error
	// Delete deletes blobs of a group from a store.
	Delete(ctx context.Context, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error
}

// Config configures a Collector. The fields up to Bookmarks are required.
type Config struct {
	Group     cluster.GroupID
	Volume    Volume
	Stores    Stores
	Inspector Inspector
	// Moves is used only by a Schedule, and for a store that is full.
	Moves Moves
	// Bookmarks is used only by a Schedule.
	Bookmarks Bookmarks

	// Delay is how long a blob stays in the delete queue. The default is 60 s.
	Delay time.Duration
	// Batch is how many blobs are deleted or listed at a time. The default is 1000.
	Batch  int
	Logger *slog.Logger
	// Parallel is how many leftovers are checked concurrently. The default is 1.
	Parallel int
}

// Counters holds the totals since New.
type Counters struct {
	Garbage uint64 // blobs removed from the delete queues
	Orphans uint64 // unreferenced copies deleted
	Moved   uint64 // copies deleted after their blob moved to other stores
	Listed  uint64 // copies examined in the search for orphans
	Errors  uint64
}

// A Collector collects the garbage of one volume. Its steps must not run concurrently.
type Collector struct {
	cfg     Config
	samples []sample                            // oldest first
	next    map[cluster.StoreID]cluster.BlobKey // where the search for orphans resumes
	// none is, for each set, an index below which the last full scan found no entry in its
	// delete queue. It avoids scans, which must also skip recently removed entries.
	none map[cluster.ReplicaSetID]uint64
	// noneAtAll is the same for all sets together.
	noneAtAll uint64
	// missed has the stores that were skipped by a deletion or a search, and not searched since.
	missed map[cluster.StoreID]bool
	held   map[place]heldCopy

	mu     sync.Mutex
	sweeps []*sweep // oldest first; mu guards the slice
	// behind has the stores that have missed deletions, until they have been searched. mu guards it.
	behind map[cluster.StoreID]bool

	garbage, orphans, moved, listed, errors atomic.Uint64

	searching atomic.Pointer[string] // the progress of the search for orphans, or nil
}

// A sample records the applied index at a point in time.
type sample struct {
	at    time.Time
	index uint64
}

// New returns a collector. It does not know the age of the blobs that are already queued, so
// they stay for a full Delay.
func New(cfg Config) *Collector {
	cfg.Delay = cmp.Or(cfg.Delay, 60*time.Second)
	cfg.Batch = cmp.Or(cfg.Batch, 1000)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Collector{
		cfg: cfg, next: map[cluster.StoreID]cluster.BlobKey{}, none: map[cluster.ReplicaSetID]uint64{}, missed: map[cluster.StoreID]bool{},
		held: map[place]heldCopy{}, behind: map[cluster.StoreID]bool{},
	}
}

// Counters returns the current totals. It may be called concurrently with a step.
func (c *Collector) Counters() Counters {
	return Counters{c.garbage.Load(), c.orphans.Load(), c.moved.Load(), c.listed.Load(), c.errors.Load()}
}

// maxSamples is the number of samples per Delay, which sets its resolution.
const maxSamples = 64

// old returns the index up to which queued blobs are older than Delay.
func (c *Collector) old(now time.Time) uint64 {
	limit := now.Add(-c.cfg.Delay)
	index := uint64(0)
	drop := 0
	for i, s := range c.samples {
		if s.at.After(limit) {
			break
		}
		index, drop = s.index, i
	}
	c.samples = append(c.samples[:0], c.samples[drop:]...)
	if n := len(c.samples); n == 0 || now.Sub(c.samples[n-1].at) >= c.cfg.Delay/maxSamples {
		c.samples = append(c.samples, sample{now, c.cfg.Volume.Applied()})
	}
	return index
}

// StepGarbage deletes a batch of each set's expired garbage. more reports whether further
// garbage is already due.
func (c *Collector) StepGarbage(ctx context.Context, now time.Time) (more bool, err error) {
	upTo := c.old(now)
	var errs []error
	for _, set := range c.setsToStep(upTo) {
		m, err := c.stepSet(ctx, set, upTo)
		more = more || m
		if err != nil {
			c.errors.Add(1)
			errs = append(errs, err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return more && len(errs) == 0, errors.Join(errs...)
}

// setsToStep returns the sets that may have garbage up to an index, and forgets the other sets.
func (c *Collector) setsToStep(upTo uint64) []Set {
	if upTo < c.noneAtAll {
		return nil
	}
	applied := c.cfg.Volume.Applied()
	sets := c.cfg.Volume.SetsWithGarbage()
	if len(sets) == 0 {
		c.noneAtAll = applied + 1
	}
	none := make(map[cluster.ReplicaSetID]uint64, len(sets))
	for _, s := range sets {
		none[s.ID] = c.none[s.ID]
	}
	c.none = none
	return sets
}

func (c *Collector) stepSet(ctx context.Context, set Set, upTo uint64) (more bool, err error) {
	if upTo < c.none[set.ID] {
		return false, nil
	}
	var blobs []cluster.BlobID
	// Later additions to the queue have a higher index. Entries that are not listed yet, because
	// their writer has not passed them, wait until then too.
	none := c.cfg.Volume.Applied() + 1
	// The queue is ordered by id, not by time.
	for from := cluster.BlobID(0); ; {
		freed := c.cfg.Volume.Garbage(set.ID, from, c.cfg.Batch)
		for _, f := range freed {
			if f.Index <= upTo && len(blobs) < c.cfg.Batch {
				blobs = append(blobs, f.Blob)
			} else {
				none = min(none, f.Index)
			}
		}
		if len(blobs) == c.cfg.Batch {
			more = true
			break
		}
		if len(freed) < c.cfg.Batch || freed[len(freed)-1].Blob == ^cluster.BlobID(0) || ctx.Err() != nil {
			break
		}
		from = freed[len(freed)-1].Blob + 1
	}
	if len(blobs) == 0 {
		if ctx.Err() == nil {
			c.none[set.ID] = none
		}
		return false, ctx.Err()
	}
	keys := make([]cluster.BlobKey, len(blobs))
	for i, id := range set.Members {
		if !c.cfg.Stores.Up(id) {
			c.missDeletion(id)
			continue
		}
		for j, b := range blobs {
			keys[j] = set.key(c.cfg.Group, b, i)
		}
		if err := c.cfg.Stores.Delete(ctx, id, c.cfg.Group, keys); err != nil {
			// The store is unreachable after all, so its copies become orphans.
			c.cfg.Logger.Debug("failed to delete garbage", "store", id, "blobs", len(keys), "err", err)
			c.missDeletion(id)
			c.errors.Add(1)
			if ctx.Err() != nil {
				return false, ctx.Err()
			}
		}
	}
	if err := c.cfg.Volume.Collected(ctx, set.ID, blobs); err != nil {
		return false, err
	}
	c.garbage.Add(uint64(len(blobs)))
	return more, nil
}

// missDeletion notes that a store has kept garbage, which can be anywhere among its copies.
func (c *Collector) missDeletion(id cluster.StoreID) {
	c.missed[id] = true
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.behind[id] { // repeated failures must not keep the search from ending
		delete(c.next, id)
	}
	c.behind[id] = true
}

// Behind returns the stores that have missed deletions, and are searched for those copies as soon as they are up.
// It may be called concurrently with a step.
func (c *Collector) Behind() []cluster.StoreID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.behind))
}

// StepOrphans examines the next batch of a store's blobs and deletes the orphans. done reports
// that it reached the end of the store.
func (c *Collector) StepOrphans(ctx context.Context, id cluster.StoreID) (done bool, err error) {
	done, err = c.stepOrphans(ctx, id)
	if err != nil {
		c.errors.Add(1)
	}
	if done || err != nil { // the routine search repeats a failed one
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.behind, id)
	}
	return done, err
}

func (c *Collector) stepOrphans(ctx context.Context, id cluster.StoreID) (done bool, err error) {
	copies, err := c.cfg.Stores.List(ctx, id, c.cfg.Group, c.next[id], c.cfg.Batch)
	if err != nil {
		return false, err
	}
	if done = len(copies) < c.cfg.Batch; done {
		delete(c.next, id)
	} else {
		c.next[id] = copies[len(copies)-1].Key
	}
	if len(copies) == 0 {
		return done, nil
	}
	// Sync after listing. If a listed blob is committed later, its writer cannot have passed it
	// yet.
	if err := c.cfg.Volume.Sync(ctx); err != nil {
		return false, err
	}
	var orphans []cluster.BlobKey
	var leftovers []leftover
	sets := sync.OnceValue(func() []Set { return setsOf(c.cfg.Volume.SetsWithGarbage(), id) }) // most batches need none
	for i := range copies {
		x := &copies[i]
		switch {
		case !c.cfg.Volume.Deletable(x.Key.Blob):
			if l, ok := c.leftoverOf(id, *x); ok {
				leftovers = append(leftovers, l)
			}
		case !c.queued(sets(), x.Key.Blob):
			orphans = append(orphans, x.Key)
		}
	}
	c.listed.Add(uint64(len(copies)))
	if len(orphans) > 0 {
		if err := c.cfg.Stores.Delete(ctx, id, c.cfg.Group, orphans); err != nil {
			return false, err
		}
		c.orphans.Add(uint64(len(orphans)))
		c.cfg.Logger.Debug("deleted orphans", "store", id, "blobs", len(orphans))
	}
	if _, err := c.deleteLeftovers(ctx, id, leftovers); err != nil {
		return false, err
	}
	return done, nil
}

// setsOf returns the sets that a store is a member of.
func setsOf(all []Set, id cluster.StoreID) (sets []Set) {
	for _, s := range all {
		if slices.Contains(s.Members, id) {
			sets = append(sets, s)
		}
	}
	return sets
}

// queued reports whether the blob is still in a delete queue. It must stay there for reads that
// looked up the old extents.
func (c *Collector) queued(sets []Set, b cluster.BlobID) bool {
	for _, s := range sets {
		if g := c.cfg.Volume.Garbage(s.ID, b, 1); len(g) > 0 && g[0].Blob == b {
			return true
		}
	}
	return false
}
