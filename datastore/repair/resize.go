package repair

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// Resizing keeps the units of repair small and their number bounded. It changes only metadata:
//
//   - A set that does not know its size is counted.
//   - A set above its limit is split: its blobs fill new closed sets with the same members.
//   - Two closed sets with the same members are merged if each is at most half full. All closed
//     sets but one of each combination of disks are therefore more than half full.
//   - An empty closed set is dropped.
//   - A reduced set that lacks a slow store gives its blobs to a closed set (slow.go).
//
// Each command leaves valid sets, so a new leader simply begins with what it finds.

const (
	// setsPerDisk is how many full sets fill a disk.
	setsPerDisk = 100
	// resizeBatch is the most sets that one command counts or drops.
	resizeBatch = 256
	// resizeRound is the time after which a round begins no further task, so that the next round
	// can put more urgent ones first.
	resizeRound = 2 * time.Second
	// sweepTime is how long a set keeps its blobs after a move, unless it is far too large. The
	// collector finds the leftovers of the move through the set's list of blobs.
	sweepTime = 10 * time.Minute
	// The pause between two searches for work is resizePause, and resizePausePerSet for each set.
	resizePause, resizePausePerSet = 500 * time.Millisecond, time.Millisecond
)

// SetLimit returns the bytes on each member above which a set is split, given the capacity of its
// smallest disk.
func SetLimit(capacity uint64) uint64 { return capacity / setsPerDisk }

// A Transfer reassigns blobs to a closed set with the same members.
type Transfer struct {
	From  cluster.ReplicaSetID
	To    cluster.ReplicaSetID // 0 for a new set
	After cluster.BlobID       // the position in From
	Limit uint64               // bytes of To
}

// A Resizer executes the commands that resize a volume's sets. Each command does a bounded amount
// of work, and has been applied locally when its method returns.
type Resizer interface {
	// Size returns a set's Blobs, Bytes and Counted.
	Size(set cluster.ReplicaSetID) (blobs, bytes uint64, counted bool)
	// Count continues the counts of sets, in order.
	Count(ctx context.Context, sets []cluster.ReplicaSetID) error
	// CanTransfer reports whether a set has a blob above after that may leave it now.
	CanTransfer(set cluster.ReplicaSetID, after cluster.BlobID) bool
	// Transfer takes one step, and updates t.To and t.After. It returns ECONFLICT if the sets no longer match.
	Transfer(ctx context.Context, t *Transfer) (full bool, err error)
	// Drop deletes those of the closed sets that have neither blobs nor garbage.
	Drop(ctx context.Context, sets []cluster.ReplicaSetID) error
}

// resized describes the last search for sets to resize that left no work.
type resized struct {
	version  uint64    // of the volume
	capacity uint64    // of all stores
	slow     int       // stores
	partial  bool      // it left out sets because of their moves, or must detach blobs later
	next     time.Time // when Poll may cause another search
}

// A storeIndex finds stores by id.
type storeIndex map[cluster.StoreID]*Store

func indexStores(stores []Store) storeIndex {
	index := make(storeIndex, len(stores))
	for i := range stores {
		index[stores[i].ID] = &stores[i]
	}
	return index
}

// get returns a store, or the zero value if the store is unknown.
func (x storeIndex) get(id cluster.StoreID) Store {
	if s := x[id]; s != nil {
		return *s
	}
	return Store{}
}

// limit returns the SetLimit of a set, or 0 if no member's capacity is known.
func (x storeIndex) limit(s *Set) uint64 {
	var least uint64
	for _, id := range s.Members {
		if st := x[id]; st != nil && st.Capacity > 0 {
			least = min(cmp.Or(least, st.Capacity), st.Capacity)
		}
	}
	return SetLimit(least)
}

// mustLeave reports whether a set has a member that is lost or draining.
func (x storeIndex) mustLeave(s *Set) bool {
	return slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return x[id] == nil || !x[id].takes() })
}

// awaitsMove reports whether a set with blobs is likely to be moved soon.
func (x storeIndex) awaitsMove(s *Set) bool {
	narrow := len(s.Members) < min(int(s.Copies), len(x))
	return s.Used && (s.State == ReadOnly || narrow || x.mustLeave(s))
}

// exceeds reports whether a set can be divided, and is larger than a known limit.
func (s *Set) exceeds(limit uint64) bool { return limit > 0 && s.Blobs > 1 && s.Bytes > limit }

func (r *Runner) canResize() bool { return r.cfg.Resizer != nil }

// holdOversized delays the moves of the sets that are about to be counted or split.
func (r *Runner) holdOversized(in *Input) {
	if !r.canResize() {
		return
	}
	stores, held := indexStores(in.Stores), false
	for i := range in.Sets {
		s := &in.Sets[i]
		divisible := s.exceeds(2*stores.limit(s)) && stores.awaitsMove(s) && r.cfg.Resizer.CanTransfer(s.ID, 0)
		uncounted := s.Used && !s.Counted
		if divisible || uncounted {
			in.Pause[s.ID] = ""
			held = true
		}
	}
	if held {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.resized.version = 0 // makes Poll wake the job
	}
}

// pollResize wakes the job of ResizeJob if the volume has changed. The caller holds mu.
func (r *Runner) pollResize(version uint64) {
	if version != r.resized.version && !time.Now().Before(r.resized.next) && r.canResize() {
		r.wakeResize.Notify()
	}
}

// ResizeJob returns the job that counts, splits, merges and drops sets. Poll wakes it.
func (r *Runner) ResizeJob(lead func() bool) runner.Job {
	return runner.Job{Name: "replica set sizes", Leads: lead, Every: time.Minute, Quiet: true, Wake: r.wakeResize, Step: r.resize}
}

// resize runs one round of tasks.
func (r *Runner) resize(ctx context.Context) error {
	stores, known := r.cfg.Look()
	if !known || !r.canResize() {
		return nil
	}
	now := resized{version: r.versions().volume}
	for i := range stores {
		now.capacity += stores[i].Capacity
		now.slow += oneIf(stores[i].Slow && stores[i].Up)
	}
	r.mu.Lock()
	last := r.resized
	r.mu.Unlock()
	unchanged := now.version != 0 && now.version == last.version && now.capacity == last.capacity && now.slow == last.slow
	if unchanged && !last.partial {
		return nil
	}
	all, index := r.cfg.Volume.Sets(), indexStores(stores)
	reduced := setsToDetach(all, stores)
	sets := r.atRest(all, index)
	now.partial = len(sets) < len(all) || len(reduced) > 0
	end := time.Now().Add(resizeRound)
	tasks := slices.Concat(r.detachTasks(reduced, index), resizeTasks(r.cfg.Resizer, sets, index, end))
	for _, task := range tasks {
		if err := task(ctx); err != nil && !errors.Is(err, cluster.ECONFLICT) {
			return err
		}
		if time.Now().After(end) {
			r.wakeResize.Notify()
			return nil
		}
	}
	now.next = time.Now().Add(resizePause + time.Duration(len(sets))*resizePausePerSet)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resized = now
	return nil
}

// atRest deletes from sets those that are moving, or within their sweepTime.
func (r *Runner) atRest(sets []Set, stores storeIndex) []Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.movedAt, func(_ cluster.ReplicaSetID, at time.Time) bool { return time.Since(at) > sweepTime })
	return slices.DeleteFunc(sets, func(s Set) bool {
		if r.moves[s.ID] != nil {
			return true
		}
		_, moved := r.movedAt[s.ID]
		return moved && s.Used && s.Counted && !s.exceeds(2*stores.limit(&s))
	})
}

type resizeTask func(context.Context) error

// resizeTasks returns the work of a round. The sets that await a move come first.
func resizeTasks(v Resizer, sets []Set, stores storeIndex, end time.Time) []resizeTask {
	var urgent, routine []*Set
	for i := range sets {
		if s := &sets[i]; stores.awaitsMove(s) {
			urgent = append(urgent, s)
		} else {
			routine = append(routine, s)
		}
	}
	fast := resizing{volume: v, stores: stores, end: end, urgent: true}
	slow := resizing{volume: v, stores: stores, end: end}
	return slices.Concat(fast.splits(urgent), fast.counts(urgent), slow.counts(routine), slow.splits(routine), slow.merges(routine), slow.drops(routine))
}

// A resizing makes the tasks of one round and one urgency.
type resizing struct {
	volume Resizer
	stores storeIndex
	end    time.Time // of the round
	urgent bool
}

// rest follows a command that has more work after it. Routine work leaves half of the time to clients.
func (z resizing) rest(ctx context.Context, began time.Time) {
	if !z.urgent {
		wait.Sleep(ctx, time.Since(began))
	}
}

// batches returns a task for each batch of the sets that match.
func batches(sets []*Set, match func(*Set) bool, do func(context.Context, []cluster.ReplicaSetID) error) (tasks []resizeTask) {
	var ids []cluster.ReplicaSetID
	for _, s := range sets {
		if match(s) {
			ids = append(ids, s.ID)
		}
	}
	for batch := range slices.Chunk(ids, resizeBatch) {
		tasks = append(tasks, func(ctx context.Context) error { return do(ctx, batch) })
	}
	return tasks
}

func (z resizing) drops(sets []*Set) []resizeTask {
	return batches(sets, func(s *Set) bool { return s.Closed && !s.Used }, z.volume.Drop)
}

func (z resizing) counts(sets []*Set) []resizeTask {
	return batches(sets, func(s *Set) bool { return !s.Closed && !s.Counted }, z.count)
}

// count counts sets until the round ends.
func (z resizing) count(ctx context.Context, ids []cluster.ReplicaSetID) error {
	for {
		began := time.Now()
		if err := z.volume.Count(ctx, ids); err != nil {
			return err
		}
		if _, _, counted := z.volume.Size(ids[len(ids)-1]); counted || time.Now().After(z.end) {
			return nil
		}
		z.rest(ctx, began)
	}
}

func (z resizing) splits(sets []*Set) (tasks []resizeTask) {
	for _, s := range sets {
		limit := z.stores.limit(s)
		tolerated := limit
		if s.Closed {
			tolerated *= 2 // a move to a slightly smaller disk causes no split
		}
		if s.Counted && s.exceeds(tolerated) {
			tasks = append(tasks, func(ctx context.Context) error { return z.split(ctx, *s, limit) })
		}
	}
	return tasks
}

// split fills new sets until s is within its limit, or the round ends.
func (z resizing) split(ctx context.Context, s Set, limit uint64) error {
	t := Transfer{From: s.ID, Limit: limit}
	for s.exceeds(limit) {
		t.To = 0
		if full, err := z.transfer(ctx, &t); err != nil || !full || time.Now().After(z.end) {
			return err
		}
		s.Blobs, s.Bytes, _ = z.volume.Size(s.ID)
	}
	return nil
}

// transfer takes steps until t.To is full, or t.From has no more to give.
func (z resizing) transfer(ctx context.Context, t *Transfer) (full bool, err error) {
	for z.volume.CanTransfer(t.From, t.After) {
		began := time.Now()
		if full, err = z.volume.Transfer(ctx, t); full || err != nil {
			return full, err
		}
		z.rest(ctx, began)
	}
	return false, nil
}

// A likeness is equal for the sets between which blobs can be transferred.
type likeness struct {
	members [cluster.MaxData + cluster.MaxParity]cluster.StoreID
	copies  uint8
	coding  coding
}

func likenessOf(s *Set) likeness {
	l := likeness{copies: s.Copies, coding: coding{Code: s.Code, disk: s.Disk}}
	copy(l.members[:], s.Members)
	return l
}

func (z resizing) merges(sets []*Set) (tasks []resizeTask) {
	single := map[likeness]*Set{}
	for _, from := range sets {
		limit := z.stores.limit(from)
		if !from.Closed || !from.Used || from.Bytes > limit/2 {
			continue
		}
		key := likenessOf(from)
		to := single[key]
		if to == nil {
			single[key] = from
			continue
		}
		delete(single, key)
		if from.Blobs > to.Blobs {
			from, to = to, from
		}
		tasks = append(tasks, func(ctx context.Context) error {
			_, err := z.transfer(ctx, &Transfer{From: from.ID, To: to.ID, Limit: limit})
			return err
		})
	}
	return tasks
}
