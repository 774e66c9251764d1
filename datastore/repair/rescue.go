package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A move goes on without a blob of which the working members have no good copy, and records the
// blob as stranded. That loses nothing: readers keep asking the blob's former members, and none of
// its copies is deleted. Rescue then searches all stores. It gives the blob to its set again, or
// finds that it is lost. Lost blobs stay in the search, because a disk may return.

// A Fate is what has become of a blob.
type Fate uint8

// The fates, as in the volume's commands.
const (
	FateStranded Fate = iota + 1 // some members of the blob's set may lack it
	FateLost                     // no store has a good copy
	FateRescued                  // every member of the blob's set has it again
)

// A Verdict is the fate of a blob, as found while its set was at an epoch.
type Verdict struct {
	Blob  cluster.BlobID
	Set   cluster.ReplicaSetID
	Epoch uint32
	Fate  Fate
}

// A Stranded is the record of a stranded blob.
type Stranded struct {
	Blob
	Set    Set
	Former []cluster.StoreID // the set's members when the blob was stranded
	Fate   Fate              // FateStranded or FateLost
}

// A Ledger keeps the records of a volume's stranded blobs. A move can finish without a blob only
// if its Volume is also a Ledger.
type Ledger interface {
	// Disks returns the cluster's stores, or none while they are unknown.
	Disks() []Store
	// Probe reads and verifies a whole blob. For a code, from[i] is the store of shard i+1. It
	// skips a store that is 0. ENOBLOB or ECORRUPT means that the stores cannot deliver the blob,
	// however long one waits.
	Probe(ctx context.Context, b Blob, code cluster.Code, from []cluster.StoreID) error
	// IsStranded reports whether a blob has a record.
	IsStranded(id cluster.BlobID) bool
	// Stranded returns up to n records of blobs that have ids above after, by id.
	Stranded(after cluster.BlobID, n int) []Stranded
	// Judge commits verdicts. It skips those whose set has changed.
	Judge(ctx context.Context, verdicts []Verdict) error
}

// noGoodCopy reports whether a pull or a probe has failed although its sources have answered.
func noGoodCopy(err error) bool {
	return errors.Is(err, cluster.ENOBLOB) || errors.Is(err, cluster.ECORRUPT)
}

// blank returns a copy of ids with 0 in place of the stores that match, and the number of the others.
func blank(ids []cluster.StoreID, match func(cluster.StoreID) bool) (rest []cluster.StoreID, n int) {
	rest = make([]cluster.StoreID, len(ids))
	for i, id := range ids {
		if !match(id) {
			rest[i] = id
			n++
		}
	}
	return rest, n
}

// hopeless reports whether the members of a set cannot deliver a blob. It does not wait for lost
// members, unless the set's other blobs depend on them too.
func hopeless(ctx context.Context, l Ledger, stores storeIndex, set *Set, b Blob) bool {
	from, n := blank(set.Members, func(id cluster.StoreID) bool { return stores.get(id).Lost })
	if n < set.Code.Takes() {
		from, n = blank(set.Members, func(id cluster.StoreID) bool { return stores.get(id).GivenUp })
	}
	if n < set.Code.Takes() {
		return true
	}
	silent := func(id cluster.StoreID) bool { return id != 0 && !stores.get(id).Up && !stores.get(id).Readable }
	return !slices.ContainsFunc(from, silent) && noGoodCopy(l.Probe(ctx, b, set.Code, from))
}

// Examine records a blob as stranded if the members of its set cannot deliver it.
func Examine(ctx context.Context, l Ledger, set Set, b Blob) error {
	if l.IsStranded(b.ID) || !hopeless(ctx, l, indexStores(l.Disks()), &set, b) {
		return nil
	}
	return l.Judge(ctx, []Verdict{{Blob: b.ID, Set: set.ID, Epoch: set.Epoch, Fate: FateStranded}})
}

// listTimeout bounds a store's answer in a search.
const listTimeout = 10 * time.Second

// Rescue goes through the stranded blobs once, with up to parallel blobs at a time. It returns how
// many have become rescued and lost. A blob that fails does not keep the others waiting.
func Rescue(ctx context.Context, l Ledger, s Stores, parallel int) (rescued, lost int, failure error) {
	r := newRescue(ctx, l, s)
	for after := cluster.BlobID(0); ; {
		records := l.Stranded(after, page)
		if len(records) == 0 {
			return rescued, lost, failure
		}
		after = records[len(records)-1].ID
		verdicts, err := r.judgePage(ctx, records, parallel)
		failure = cmp.Or(failure, err)
		if err := ctx.Err(); err != nil {
			return rescued, lost, err
		}
		if err := l.Judge(ctx, verdicts); err != nil {
			return rescued, lost, err
		}
		for _, v := range verdicts {
			switch v.Fate {
			case FateRescued:
				rescued++
			case FateLost:
				lost++
			}
		}
	}
}

// A rescue is one call of Rescue.
type rescue struct {
	ledger Ledger
	stores Stores
	disks  storeIndex
	order  []cluster.StoreID
	// listings has the stores that have answered so far. Each is listed at most once for all blobs.
	listings map[cluster.StoreID]*walker
}

func newRescue(ctx context.Context, l Ledger, s Stores) *rescue {
	disks := l.Disks()
	r := &rescue{ledger: l, stores: s, disks: indexStores(disks), listings: map[cluster.StoreID]*walker{}}
	for _, d := range disks {
		if !d.Up && !d.Readable {
			continue
		}
		r.order = append(r.order, d.ID)
		r.listings[d.ID] = &walker{list: func(after cluster.BlobKey) ([]Copy, error) {
			ctx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			return s.List(ctx, d.ID, after, page)
		}}
	}
	return r
}

// judgePage returns the verdicts that change some records, and one error.
func (r *rescue) judgePage(ctx context.Context, records []Stranded, parallel int) (verdicts []Verdict, failure error) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(max(1, parallel))
	for i := 0; i < len(records) && ctx.Err() == nil; i++ {
		x := &records[i]
		found := r.search(x)
		judge := func() error {
			fate, err := r.judge(ctx, x, found)
			mu.Lock()
			defer mu.Unlock()
			failure = cmp.Or(failure, err)
			if fate != x.Fate {
				verdicts = append(verdicts, Verdict{Blob: x.ID, Set: x.Set.ID, Epoch: x.Set.Epoch, Fate: fate})
			}
			return nil
		}
		if parallel > 1 {
			g.Go(judge)
		} else {
			_ = judge() // the simulator allows no goroutine
		}
	}
	_ = g.Wait() // judge always returns nil
	return verdicts, failure
}

// findings say where the copies of a blob are.
type findings struct {
	// holders has the stores that list each shard, or in its only element those that list a replica.
	holders [][]cluster.StoreID
	// complete means that each former member has answered or was given up.
	complete bool
}

// search looks a blob up in the listings. It must be called with increasing ids.
func (r *rescue) search(x *Stranded) findings {
	shards, first := 1, 0
	if !x.Set.Code.IsZero() {
		shards, first = x.Set.Code.Shards(), 1
	}
	found := findings{holders: make([][]cluster.StoreID, shards)}
	for _, id := range r.order {
		w := r.listings[id]
		for i := 0; w != nil && i < shards; i++ {
			w.shard = uint8(first + i)
			c, there, err := w.find(x.ID)
			if err != nil {
				delete(r.listings, id)
				break
			}
			if there && c.Len == x.Set.copyLen(x.Len) {
				found.holders[i] = append(found.holders[i], id)
			}
		}
	}
	found.complete = !slices.ContainsFunc(x.Former, func(id cluster.StoreID) bool { return r.listings[id] == nil && !r.disks.get(id).GivenUp })
	return found
}

// sources returns the ways to read a blob, each as an argument of Probe. A shard can have several
// holders, of which any may have a bad block, so every holder is in one of the ways.
func (f *findings) sources(code cluster.Code) (ways [][]cluster.StoreID) {
	most, present := 0, 0
	for _, ids := range f.holders {
		most = max(most, len(ids))
		present += min(1, len(ids))
	}
	for turn := 0; turn < most && present >= code.Takes(); turn++ {
		from := make([]cluster.StoreID, len(f.holders))
		for i, ids := range f.holders {
			if len(ids) > 0 {
				from[i] = ids[turn%len(ids)]
			}
		}
		ways = append(ways, from)
	}
	return ways
}

// judge rescues a blob if it can, and returns the blob's fate.
func (r *rescue) judge(ctx context.Context, x *Stranded, found findings) (Fate, error) {
	answered := found.complete
	for _, from := range found.sources(x.Set.Code) {
		err := r.ledger.Probe(ctx, x.Blob, x.Set.Code, from)
		if err == nil {
			return r.restore(ctx, x, from)
		}
		answered = answered && noGoodCopy(err)
	}
	if answered || mutation.LostAnswered.Broken() {
		return FateLost, nil
	}
	return x.Fate, nil
}

// restore copies a blob from stores that can deliver it to the members of its set.
func (r *rescue) restore(ctx context.Context, x *Stranded, from []cluster.StoreID) (Fate, error) {
	fate := FateRescued
	if x.Set.State != Writable {
		fate = FateStranded // the set's next member will lack the blob
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	var failure error
	for i, to := range x.Set.Members {
		// A pull deletes an older copy before it writes the new one, so it must not replace its own source.
		var err error
		switch coded := !x.Set.Code.IsZero(); {
		case !r.disks.get(to).Up:
			fate = FateStranded
		case coded && from[i] != to:
			_, err = r.stores.PullShard(ctx, to, x.Blob, x.Set, uint8(i+1), from)
		case !coded && from[0] != to:
			_, err = r.stores.Pull(ctx, to, x.Blob, x.Set, from)
		}
		if err != nil {
			fate = FateStranded
			failure = fmt.Errorf("copying blob %v to disk %d: %w", x.ID, to, err)
		}
	}
	if fate == FateRescued {
		// A pull keeps a copy of the current epoch without reading it.
		if err := r.ledger.Probe(ctx, x.Blob, x.Set.Code, x.Set.Members); err != nil {
			return FateStranded, fmt.Errorf("reading blob %v back: %w", x.ID, err)
		}
	}
	return fate, failure
}
