package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A Blob is the volume's record of a blob in a set.
type Blob struct {
	ID  cluster.BlobID
	Len uint32 // bytes
	CRC uint32 // crc32c of the whole blob
}

// A Copy is one store's replica or shard of a blob. For a shard, Len and CRC describe the shard.
type Copy struct {
	Blob
	Shard uint8                // 0 for a full replica
	Set   cluster.ReplicaSetID // the set that it was written to
	Epoch uint32               // the set's epoch at that time
}

// A Volume is the state machine of the volume's group.
type Volume interface {
	// Sync waits until everything committed before the call is applied here.
	Sync(ctx context.Context) error
	// Sets returns all replica sets. Bytes and Begun are not filled in.
	Sets() []Set
	// Blobs returns up to n blobs of a set that have ids above after, by id.
	Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) []Blob
	// PutSet creates a set, or changes it if its epoch still matches. It returns the new record
	// once that is applied locally.
	PutSet(ctx context.Context, s Set) (Set, error)
}

// Stores gives access to the stores of all nodes.
type Stores interface {
	// List returns up to n of a store's copies in this volume that follow after, ordered by id
	// and shard. The group of after is ignored.
	List(ctx context.Context, id cluster.StoreID, after cluster.BlobKey, n int) ([]Copy, error)
	// Pull makes a store fetch a blob from the first store in from that has a good copy, and
	// store it durably with the set's id and epoch. An existing copy with that id and epoch is
	// kept. ENOBLOB or ECORRUPT means that no source has a good copy.
	Pull(ctx context.Context, to cluster.StoreID, b Blob, set Set, from []cluster.StoreID) (copied bool, err error)
	// PullShard is like Pull for shard n of a coded blob. from[i] is the store that has shard
	// i+1, or 0. The shard is copied from from[n-1] if possible, and otherwise rebuilt from
	// shards that decode to the blob. ENOBLOB or ECORRUPT means that there are too few good
	// shards.
	PullShard(ctx context.Context, to cluster.StoreID, b Blob, set Set, n uint8, from []cluster.StoreID) (copied bool, err error)
}

// Limits of a move.
const (
	page        = 512             // blobs listed at a time
	pullTimeout = 5 * time.Minute // for one blob; long because pulls are rate-limited
)

// A mover executes moves.
type mover struct {
	volume Volume
	stores Stores
	// others returns further stores to search when no member has a copy of a blob.
	others func(Set) []cluster.StoreID
	// pulls is how many maximum-size blobs a move copies concurrently.
	pulls int
}

// smallPulls is how many small blobs count as one large blob. Their cost is a sync each,
// regardless of their size.
const smallPulls = 4

// Progress counts the work of a move. It may be read while the move runs.
type Progress struct {
	Blobs, Bytes           atomic.Uint64 // present on the new member
	AllBlobs, AllBytes     atomic.Uint64 // in the set; 0 until counted
	CopiedBlobs, CopiedByt atomic.Uint64 // copied by this leader
}

// A lostError reports blobs of which no good copy was found.
type lostError struct {
	set   cluster.ReplicaSetID
	blobs []cluster.BlobID // up to someLost of them
	count int
	err   error
}

func (e *lostError) Error() string {
	return fmt.Sprintf("%d blobs of set %d have no reachable intact replica, among them %v: %v", e.count, e.set, e.blobs, e.err)
}

func (e *lostError) Unwrap() error { return e.err }

// Carry executes one move without a Runner, one blob at a time. others returns further stores
// that may have copies of the set's blobs.
func Carry(ctx context.Context, v Volume, s Stores, others func(Set) []cluster.StoreID, x Move) error {
	m := mover{volume: v, stores: s, others: others, pulls: 1}
	return m.move(ctx, x, &Progress{})
}

// move executes or resumes a move. It returns ECONFLICT if the set was changed concurrently.
func (m *mover) move(ctx context.Context, x Move, p *Progress) error {
	set := x.Set
	if set.State == Writable && mutation.CloseSet.Holds() {
		// Clients write to a reduced set as soon as a store stops answering, which is seconds
		// before that store counts as down. Closing the set would leave them with none.
		if x.Reason == Widen {
			if _, err := m.stores.List(ctx, x.To, cluster.BlobKey{}, 1); err != nil {
				return fmt.Errorf("listing disk %d: %w", x.To, err)
			}
		}
		set.State = ReadOnly
		var err error
		if set, err = m.volume.PutSet(ctx, set); err != nil {
			return fmt.Errorf("making set %d read-only: %w", set.ID, err)
		}
	}
	// After this, every blob committed at an earlier epoch is visible locally, and none can be
	// added at this epoch.
	if err := m.volume.Sync(ctx); err != nil {
		return err
	}
	if !set.Code.IsZero() && !set.has(x.From) {
		return fmt.Errorf("disk %d is no longer a member of set %d: %w", x.From, set.ID, cluster.ECONFLICT)
	}
	if err := m.fill(ctx, set, set.shard(x.From), x.To, p); err != nil {
		return err
	}
	set.Members = (&Move{Set: set, From: x.From, To: x.To}).Members()
	set.State = Writable
	if _, err := m.volume.PutSet(ctx, set); err != nil {
		return fmt.Errorf("making disk %d a member of set %d: %w", x.To, set.ID, err)
	}
	return nil
}

// fill copies every blob of a read-only set to a store, or the given shard of each. It leaves
// out the blobs that are stranded, or that it records as stranded (rescue.go).
func (m *mover) fill(ctx context.Context, set Set, shard uint8, to cluster.StoreID, p *Progress) error {
	stored := &walker{shard: shard, list: func(after cluster.BlobKey) ([]Copy, error) { return m.stores.List(ctx, to, after, page) }}
	f := &copier{mover: m, set: set, shard: shard, to: to, progress: p}
	f.ledger, _ = m.volume.(Ledger)
	for after := cluster.BlobID(0); ; {
		blobs := m.volume.Blobs(set.ID, after, page)
		var missing []Blob
		for _, b := range blobs {
			c, there, err := stored.find(b.ID)
			if err != nil {
				return fmt.Errorf("listing disk %d: %w", to, err)
			}
			// A copy from another epoch does not count, because it may be about to be deleted as
			// obsolete.
			if there && c.Len == set.copyLen(b.Len) && (shard > 0 || c.CRC == b.CRC) && c.Set == set.ID && c.Epoch == set.Epoch {
				p.Blobs.Add(1)
				p.Bytes.Add(uint64(c.Len))
				continue
			}
			if f.ledger == nil || !f.ledger.IsStranded(b.ID) {
				missing = append(missing, b)
			}
		}
		if mutation.FillEverything.Broken() && len(missing) > 0 {
			missing = missing[:len(missing)-1]
		}
		if err := f.copyPage(ctx, missing); err != nil {
			return err
		}
		if len(blobs) < page {
			break
		}
		after = blobs[len(blobs)-1].ID
	}
	if f.failed.count > 0 {
		return &f.failed
	}
	return nil
}

const (
	// someLost is how many lost blobs an error names.
	someLost = 8
	// maxUnanswered is how many blobs in a row may be out of reach. More mean that a disk is at fault.
	maxUnanswered = 32
	// maxSearches is how many blobs a move may strand before it leaves the search of other stores to
	// Rescue, which needs far fewer requests for that.
	maxSearches = 16
)

// A copier is one call of fill.
type copier struct {
	*mover
	set      Set
	shard    uint8
	to       cluster.StoreID
	progress *Progress
	ledger   Ledger            // may be nil
	disks    func() storeIndex // as of the current page

	unanswered atomic.Int64 // blobs in a row that were out of reach
	stranded   atomic.Int64

	mu       sync.Mutex
	verdicts []Verdict // of the current page
	failed   lostError // the blobs that are neither copied nor stranded
}

// copyPage copies some blobs, and commits the records of those that it has to leave behind.
func (f *copier) copyPage(ctx context.Context, blobs []Blob) error {
	f.disks = sync.OnceValue(func() storeIndex { return indexStores(f.ledger.Disks()) })
	f.verdicts = nil
	if err := f.pullAll(ctx, blobs); err != nil || len(f.verdicts) == 0 {
		return err
	}
	return f.ledger.Judge(ctx, f.verdicts)
}

func (f *copier) pullAll(ctx context.Context, blobs []Blob) error {
	if f.pulls <= 1 {
		for _, b := range blobs {
			if err := f.pullOne(ctx, b); err != nil {
				return err
			}
		}
		return nil
	}
	g, pulling := errgroup.WithContext(ctx)
	room := semaphore.NewWeighted(int64(f.pulls) * cluster.MaxBlob)
	for _, b := range blobs {
		n := max(int64(b.Len), cluster.MaxBlob/smallPulls)
		if room.Acquire(pulling, n) != nil {
			break // a pull has failed, or ctx has ended
		}
		g.Go(func() error {
			defer room.Release(n)
			return f.pullOne(pulling, b)
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// pullOne copies a blob. It returns an error only if the move cannot go on with other blobs.
func (f *copier) pullOne(ctx context.Context, b Blob) error {
	search := f.others != nil && f.stranded.Load() < maxSearches
	copied, err := f.pull(ctx, f.set, f.shard, f.to, b, search)
	if err != nil {
		return f.skip(ctx, b, err)
	}
	f.unanswered.Store(0)
	n := uint64(f.set.copyLen(b.Len))
	f.progress.Blobs.Add(1)
	f.progress.Bytes.Add(n)
	if copied {
		f.progress.CopiedBlobs.Add(1)
		f.progress.CopiedByt.Add(n)
	}
	return nil
}

// skip strands a blob whose pull has failed, or else leaves it to the next attempt of the move.
func (f *copier) skip(ctx context.Context, b Blob, cause error) error {
	fatal := fmt.Errorf("copying blob %v of set %d to disk %d: %w", b.ID, f.set.ID, f.to, cause)
	outOfReach := f.ledger != nil && errors.Is(cause, cluster.EAGAIN)
	if !noGoodCopy(cause) && !outOfReach {
		return fatal
	}
	if f.ledger != nil && hopeless(ctx, f.ledger, f.disks(), &f.set, b) {
		f.stranded.Add(1)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.verdicts = append(f.verdicts, Verdict{Blob: b.ID, Set: f.set.ID, Epoch: f.set.Epoch, Fate: FateStranded})
		return nil
	}
	if outOfReach && f.unanswered.Add(1) > maxUnanswered {
		return fatal
	}
	if err := f.volume.Sync(ctx); err != nil {
		return err
	}
	if now := f.volume.Blobs(f.set.ID, b.ID-1, 1); len(now) == 0 || now[0].ID != b.ID {
		return nil // it has left the set
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed.set, f.failed.err = f.set.ID, cause
	f.failed.count++
	if len(f.failed.blobs) < someLost {
		f.failed.blobs = append(f.failed.blobs, b.ID)
	}
	return nil
}

// pull copies a blob from a member, or else, if search is set, from any store that has it. In a
// coded set it pulls a shard.
func (m *mover) pull(ctx context.Context, set Set, shard uint8, to cluster.StoreID, b Blob, search bool) (copied bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	if shard > 0 {
		return m.pullShard(ctx, set, shard, to, b, search)
	}
	// Rotate the sources to spread the load.
	turn := int(uint64(b.ID) % uint64(len(set.Members)))
	from := slices.Concat(set.Members[turn:], set.Members[:turn])
	if copied, err = m.stores.Pull(ctx, to, b, set, from); err == nil || ctx.Err() != nil || !search {
		return copied, err
	}
	others := slices.DeleteFunc(m.others(set), func(id cluster.StoreID) bool { return id == to || set.has(id) })
	for len(others) > 0 {
		n := min(len(others), 8)
		copied, e := m.stores.Pull(ctx, to, b, set, others[:n])
		if e == nil {
			return copied, nil
		}
		if ctx.Err() != nil {
			return false, e
		}
		others = others[n:]
	}
	return false, err
}

// pullShard obtains a shard from the members, or else with the help of shards that former
// members still have.
func (m *mover) pullShard(ctx context.Context, set Set, shard uint8, to cluster.StoreID, b Blob, search bool) (copied bool, err error) {
	copied, err = m.stores.PullShard(ctx, to, b, set, shard, set.Members)
	if !errors.Is(err, cluster.ENOBLOB) && !errors.Is(err, cluster.ECORRUPT) && !errors.Is(err, cluster.EAGAIN) || ctx.Err() != nil || !search {
		return copied, err
	}
	from, more := m.holders(ctx, set, b)
	if !more {
		return false, err
	}
	return m.stores.PullShard(ctx, to, b, set, shard, from)
}

// holders returns a reachable store for each shard of a blob, preferring the member. more
// reports whether any of them is not the shard's member.
func (m *mover) holders(ctx context.Context, set Set, b Blob) (from []cluster.StoreID, more bool) {
	from = make([]cluster.StoreID, len(set.Members))
	for _, id := range m.others(set) {
		copies, err := m.stores.List(ctx, id, cluster.BlobKey{Blob: b.ID - 1, Shard: ^uint8(0)}, len(from)+1)
		if err != nil {
			continue
		}
		for _, c := range copies {
			if i := int(c.Shard) - 1; c.ID == b.ID && i >= 0 && i < len(from) && c.Len == set.copyLen(b.Len) && (from[i] == 0 || id == set.Members[i]) {
				from[i] = id
			}
		}
	}
	for i, id := range from {
		more = more || id != 0 && id != set.Members[i]
	}
	return from, more
}

// A walker iterates over a store's replicas, or over its shards with one number.
type walker struct {
	shard  uint8
	list   func(after cluster.BlobKey) ([]Copy, error)
	after  cluster.BlobKey
	copies []Copy // not yet walked
	done   bool
}

// find returns the store's copy of a blob. It must be called with increasing ids, and does not
// list copies below id.
func (w *walker) find(id cluster.BlobID) (Copy, bool, error) {
	for {
		if i, found := slices.BinarySearchFunc(w.copies, id, func(c Copy, id cluster.BlobID) int {
			return cmp.Or(cmp.Compare(c.ID, id), cmp.Compare(c.Shard, w.shard))
		}); i < len(w.copies) {
			w.copies = w.copies[i:]
			return w.copies[0], found, nil
		}
		if w.done {
			return Copy{}, false, nil
		}
		if w.after.Blob < id {
			w.after = cluster.BlobKey{Blob: id - 1, Shard: ^uint8(0)}
		}
		page, err := w.list(w.after)
		if err != nil {
			return Copy{}, false, err
		}
		w.copies, w.done = page, len(page) == 0
		if len(page) > 0 {
			last := &page[len(page)-1]
			w.after = cluster.BlobKey{Blob: last.ID, Shard: last.Shard}
		}
	}
}
