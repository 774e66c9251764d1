package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// Config configures a Runner.
type Config struct {
	Volume Volume
	Stores Stores
	// Rooms, if not nil, reserves the targets of moves.
	Rooms *Rooms
	// Look returns the cluster's current stores. While ok is false, they are unknown and no work
	// starts.
	Look func() (stores []Store, ok bool)
	// Demands returns the part of the input that says which sets the volume needs: Codes, Disks, Minimums and Bytes.
	Demands func() Input
	// Balance reports whether the stores should be balanced.
	Balance func() bool
	// Parallel returns Input.Parallel for each plan.
	Parallel func() int
	// Pulls is how many blobs a move copies concurrently. The default is 4.
	Pulls int
	// Retry is the delay before a failed move is retried. It doubles with each failure, up to 30
	// times its value. The default is 10 s.
	Retry  time.Duration
	Logger *slog.Logger
	// Version returns a number that grows after each change to the volume, so that Run
	// can skip plans for an idle one. nil: it skips none.
	Version func() uint64
	// SetsVersion returns a number that grows after each change to a set's record, so that Run
	// can skip plans for a busy volume too. nil: any change to the volume causes a plan.
	SetsVersion func() uint64
	// Seed is Input.Seed.
	Seed uint64
	// PutSets is Volume.PutSet for many sets, in fewer commands. If it is nil, they are put singly.
	PutSets func(context.Context, []Set) error
	// Resizer, if not nil, keeps the sets small; see ResizeJob.
	Resizer Resizer
	// Samples, if not nil, is a cheap form of Volume.Sets. It omits sizes, and the closed sets that
	// are like one in its result.
	Samples func() []Set
}

// A Runner repairs one volume.
type Runner struct {
	cfg   Config
	mover mover

	mu      sync.Mutex
	leads   bool
	settled settled // only Run writes it
	polled  bool    // Poll woke Run only because the volume has changed
	moves   map[cluster.ReplicaSetID]*running
	failed  map[cluster.ReplicaSetID]failure
	sizes   map[cluster.ReplicaSetID]size
	begun   map[cluster.ReplicaSetID]begun
	hints   map[cluster.StoreID]hint
	rested  time.Time // see restPerSet
	total   Totals

	balanced bool // Plan.Balanced of the latest plan; guarded by mu

	workers sync.WaitGroup
	wake    wait.Signal // makes Run plan

	resized    resized                            // guarded by mu
	movedAt    map[cluster.ReplicaSetID]time.Time // when recent moves ended; guarded by mu
	detached   time.Time                          // see detachEvery; only the resize job uses it
	wakeResize wait.Signal
}

// running is a move in progress.
type running struct {
	Move
	cancel   context.CancelFunc
	since    time.Time
	progress Progress

	interrupted bool // a more urgent move waits for its end
	gentle      bool // see widensToSlow
}

// A hint is what a recent move has shown about its target. Heartbeats tell it later, or not at all.
type hint struct {
	free     uint64 // bytes, at most
	occupied bool   // by the moves of other volumes
	at       time.Time
}

const (
	hintLife = 5 * time.Second
	// sizeLife is how long plans use the cached size of a set that keeps no count.
	sizeLife = 5 * time.Minute
	// restPerSet is the least time between a plan and the next that Poll asks for, for each set.
	restPerSet = 50 * time.Microsecond
	// maxBegunSearches bounds the requests with which one plan looks for the targets of earlier moves.
	maxBegunSearches = 4096
)

// A failure records why a set's last move failed, and its backoff.
type failure struct {
	why   string
	to    cluster.StoreID
	count int // of failures in a row
	until time.Time
}

// A size is a cached count of a set's blobs and bytes.
type size struct {
	blobs, bytes uint64
	at           time.Time
}

// begun is the target of a move that an earlier leader started at an epoch.
type begun struct {
	epoch uint32
	store cluster.StoreID
	shard uint8
}

// New returns a runner.
func New(cfg Config) *Runner {
	cfg.Pulls = cmp.Or(cfg.Pulls, 4)
	cfg.Retry = cmp.Or(cfg.Retry, 10*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	r := &Runner{cfg: cfg, wake: wait.NewSignal(), wakeResize: wait.NewSignal()}
	r.mover = mover{volume: cfg.Volume, stores: cfg.Stores, others: r.others, pulls: cfg.Pulls}
	r.forget()
	return r
}

// forget resets the state that lasts for one term of leadership.
func (r *Runner) forget() {
	r.moves = map[cluster.ReplicaSetID]*running{}
	r.failed = map[cluster.ReplicaSetID]failure{}
	r.sizes = map[cluster.ReplicaSetID]size{}
	r.movedAt = map[cluster.ReplicaSetID]time.Time{}
	r.begun = map[cluster.ReplicaSetID]begun{}
	r.hints = map[cluster.StoreID]hint{}
	r.balanced = false
}

// others returns all stores that may answer, which are searched for blobs that no member has.
func (r *Runner) others(Set) (ids []cluster.StoreID) {
	stores, _ := r.cfg.Look()
	for i := range stores {
		if stores[i].Up || stores[i].Readable {
			ids = append(ids, stores[i].ID)
		}
	}
	return ids
}

// Run plans and starts repairs at an interval and after each completed move, while lead reports
// that this node leads the volume's group. It returns when ctx ends.
func (r *Runner) Run(ctx context.Context, lead func() bool, every time.Duration) {
	runner.New(r.cfg.Logger).Run(ctx, r.Job(lead, every))
}

// Job returns what Run does as a job for a node's runner.
func (r *Runner) Job(lead func() bool, every time.Duration) runner.Job {
	return runner.Job{
		Name: "repair", Leads: lead, Every: every, Immediate: true, Wake: r.wake, End: r.resign, Close: r.workers.Wait, Report: r.report,
		Step: func(ctx context.Context) error {
			if r.look(ctx) && lead() {
				r.look(ctx) // the changed sets may allow moves
			}
			return nil
		},
	}
}

// resign cancels the moves when this node stops leading.
func (r *Runner) resign() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leads, r.settled = false, settled{}
	for _, m := range r.moves {
		m.cancel()
	}
	r.forget()
}

// report implements runner.Job.Report.
func (r *Runner) report() []runner.Status {
	now := r.Status()
	s := runner.Status{
		Name: "repair", State: runner.Idle,
		Progress: fmt.Sprintf("%d replica sets moved, %d moving, %d waiting", now.Totals.Done, len(now.Moves), len(now.Waits)),
	}
	for _, w := range now.Waits {
		if w.Why != "" {
			s.State, s.Error = runner.Retrying, w.Why
		}
	}
	if len(now.Moves) > 0 {
		s.State = runner.Running
	}
	return []runner.Status{s}
}

// look plans and starts the next steps. If it changed sets, it returns true and leaves the moves
// to the next call.
func (r *Runner) look(ctx context.Context) (put bool) {
	r.mu.Lock()
	led, polled := r.leads, r.polled
	r.leads, r.polled = true, false
	r.mu.Unlock()
	if !led && r.cfg.Volume.Sync(ctx) != nil {
		r.mu.Lock()
		r.leads = false
		r.mu.Unlock()
		return false
	}
	unchanged := r.volumeUnchanged()
	if unchanged && polled {
		return false
	}
	stores, ok := r.cfg.Look()
	if !ok || unchanged && r.settled.covers(stores, r.cfg.Balance()) {
		return false
	}
	versions := r.versions() // before the input, so that no later change is missed
	r.mu.Lock()
	r.settled = settled{}
	r.total.Plans++
	r.mu.Unlock()
	in := r.input(ctx, stores)
	r.abandon(&in)
	p := newPlanner(&in)
	plan := p.run()
	if r.putSets(ctx, plan.Put) {
		return true // plan the moves from the changed sets
	}
	var now settled
	if len(plan.Put)+len(plan.Moves)+len(in.Busy)+len(in.Pause) == 0 {
		now = p.settle(versions)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settled, r.balanced = now, plan.Balanced
	r.rested = time.Now().Add(time.Duration(len(in.Sets)) * restPerSet)
	for _, id := range plan.Interrupt {
		if m := r.moves[id]; m != nil {
			m.interrupted = true
			m.cancel()
		}
	}
	for _, m := range plan.Moves {
		r.begin(ctx, m, p.stores)
	}
	return false
}

// putSets creates or changes sets until one fails, and reports whether it is known to have put any.
func (r *Runner) putSets(ctx context.Context, sets []Set) (put bool) {
	var err error
	if len(sets) > 1 && r.cfg.PutSets != nil {
		err = r.cfg.PutSets(ctx, sets)
		put = err == nil
	} else {
		for i := 0; i < len(sets) && err == nil; i++ {
			_, err = r.cfg.Volume.PutSet(ctx, sets[i])
			put = put || err == nil
		}
	}
	if err != nil && ctx.Err() == nil {
		r.cfg.Logger.Debug("failed to update a replica set; will retry", "err", err)
	}
	return put
}

// input gathers the input for a plan.
func (r *Runner) input(ctx context.Context, stores []Store) Input {
	in := r.localInput(stores)
	if r.cfg.Balance() {
		r.weigh(&in)
	}
	searches := 0
	for i := range in.Sets {
		s := &in.Sets[i]
		if !s.Used || s.State != ReadOnly {
			continue
		}
		switch known, ok := r.knownBegun(s); {
		case ok:
			s.Begun, s.BegunShard = known.store, known.shard
		case searches < maxBegunSearches:
			searches += len(stores)
			s.Begun, s.BegunShard = r.whereBegun(ctx, s, stores)
		case in.Pause[s.ID] == "":
			in.Pause[s.ID] = "" // queued for a later plan
		}
	}
	return in
}

// localInput is the part of input that asks no store and counts no blobs.
func (r *Runner) localInput(stores []Store) Input {
	in := r.cfg.Demands()
	in.Sets, in.Stores, in.Pause = r.cfg.Volume.Sets(), stores, map[cluster.ReplicaSetID]string{}
	in.Parallel, in.Seed = r.cfg.Parallel(), r.cfg.Seed
	in.Resizes = r.canResize()
	r.holdOversized(&in)
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.moves)) {
		in.Busy = append(in.Busy, r.moves[id].Move)
	}
	for i := range in.Sets {
		s := &in.Sets[i]
		s.Avoid = r.failed[s.ID].to
		if n, ok := r.sizes[s.ID]; ok && s.Used && !s.Counted && now.Sub(n.at) < sizeLife {
			s.Blobs, s.Bytes = n.blobs, n.bytes
		}
	}
	in.Stores, in.Balanced = r.currentSpace(stores), r.balanced
	for id, h := range r.hints {
		if h.occupied {
			in.Occupied = append(in.Occupied, id)
		}
	}
	for id, f := range r.failed {
		if now.Before(f.until) {
			in.Pause[id] = f.why
		}
	}
	return in
}

// weigh enables balancing in the input and fills in the sets' sizes.
func (r *Runner) weigh(in *Input) {
	in.Balance = true
	for i := range in.Sets {
		if s := &in.Sets[i]; s.Used && !s.Counted {
			s.Bytes = r.sizeOf(s.ID, s.Code, 20*time.Second).bytes
		}
	}
}

// knownBegun returns the cached result of whereBegun. A set that is moving needs none.
func (r *Runner) knownBegun(s *Set) (begun, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, ok := r.begun[s.ID]
	_, moving := r.moves[s.ID]
	return known, moving || ok && known.epoch == s.Epoch
}

// whereBegun finds the store to which an earlier leader began to move a set. That store has a
// copy or shard of the set's first blob at the current epoch.
func (r *Runner) whereBegun(ctx context.Context, s *Set, stores []Store) (cluster.StoreID, uint8) {
	known := begun{epoch: s.Epoch}
	if blobs := r.cfg.Volume.Blobs(s.ID, 0, 1); len(blobs) > 0 {
		for i := range stores {
			st := &stores[i]
			if !st.Up || !st.takes() || s.has(st.ID) {
				continue
			}
			ask, cancel := context.WithTimeout(ctx, time.Second)
			copies, err := r.cfg.Stores.List(ask, st.ID, cluster.BlobKey{Blob: blobs[0].ID - 1, Shard: ^uint8(0)}, 1+s.Code.Shards())
			cancel()
			if i := slices.IndexFunc(copies, func(c Copy) bool {
				return c.ID == blobs[0].ID && c.Set == s.ID && c.Epoch == s.Epoch
			}); err == nil && i >= 0 {
				known.store, known.shard = st.ID, copies[i].Shard
				break
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun[s.ID] = known
	return known.store, known.shard
}

// abandon cancels the moves that are no longer needed, for example because a member has returned
// or is no longer draining. It interrupts a gentle move that should resume at full speed.
func (r *Runner) abandon(in *Input) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range in.Sets {
		m := r.moves[in.Sets[i].ID]
		if m != nil && !Needed(&Input{Sets: in.Sets[i : i+1], Stores: in.Stores}, &m.Move) {
			m.cancel()
		}
		if m != nil && m.gentle && !indexStores(in.Stores).widensToSlow(&m.Set, m.Reason, m.To) {
			m.interrupted = true
			m.cancel()
		}
	}
}

// currentSpace returns a copy of the stores, without the free space that this volume's moves are taking.
// The caller holds mu.
func (r *Runner) currentSpace(stores []Store) []Store {
	coming := map[cluster.StoreID]uint64{}
	for _, m := range r.moves {
		arrived := Set{Bytes: m.progress.Bytes.Load(), Blobs: m.progress.Blobs.Load()}
		coming[m.To] += minus(m.Set.diskBytes(), arrived.diskBytes())
	}
	maps.DeleteFunc(r.hints, func(_ cluster.StoreID, h hint) bool { return time.Since(h.at) >= hintLife })
	stores = slices.Clone(stores)
	for i := range stores {
		s := &stores[i]
		s.Space.Free = minus(s.Space.Free, coming[s.ID])
		if h, ok := r.hints[s.ID]; ok {
			s.Space.Free = min(s.Space.Free, h.free)
		}
	}
	return stores
}

// carry counts the set of a move, and executes the move. The plan may not have known that size, and
// not every target checks it.
func (r *Runner) carry(ctx context.Context, x *running, to Store) error {
	r.count(&x.Set, &x.progress)
	if to.Measured && x.Set.Begun != x.To && to.Space.Free < x.freeNeeded() {
		return ErrNoRoom
	}
	mover := r.mover
	if x.gentle {
		mover.pulls = 1
	}
	return r.cfg.Rooms.carry(ctx, &mover, x.Move, &x.progress)
}

// freeNeeded returns how many free bytes the target needs at the start. The set must have been counted.
func (x *running) freeNeeded() uint64 { return x.KeepFree + x.progress.diskBytes() }

// begin starts a move. The caller holds mu.
func (r *Runner) begin(ctx context.Context, m Move, stores storeIndex) {
	to := stores.get(m.To)
	ctx, cancel := context.WithCancel(ctx)
	x := &running{Move: m, cancel: cancel, since: time.Now(), gentle: stores.widensToSlow(&m.Set, m.Reason, m.To)}
	r.moves[m.Set.ID] = x
	r.hints[m.To] = hint{free: minus(to.Space.Free, m.Set.diskBytes()), at: x.since}
	r.total.Begun++
	r.cfg.Logger.Info("moving replica set", "set", uint32(m.Set.ID), "reason", m.Reason.String(), "from", uint32(m.From), "to", uint32(m.To))
	r.workers.Go(func() {
		defer cancel()
		err := r.carry(ctx, x, to)
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.moves[m.Set.ID] != x {
			return // this node does not lead any more
		}
		delete(r.moves, m.Set.ID)
		r.movedAt[m.Set.ID] = time.Now()
		delete(r.begun, m.Set.ID)
		if err != nil {
			delete(r.hints, m.To)
		}
		r.total.Blobs += x.progress.CopiedBlobs.Load()
		r.total.Bytes += x.progress.CopiedByt.Load()
		switch {
		case err == nil:
			r.total.Done++
			delete(r.sizes, m.Set.ID)
			delete(r.failed, m.Set.ID)
			r.wake.Notify()
			var kind slog.Attr
			if !m.Set.Closed { // a disk has a hundred closed sets, whose events would bury all others
				kind = event.Repair.Attr()
			}
			r.cfg.Logger.Info("moved replica set", kind, "set", uint32(m.Set.ID), "reason", m.Reason.String(),
				"from", uint32(m.From), "to", uint32(m.To), "blobs", x.progress.Blobs.Load(), "bytes", x.progress.Bytes.Load(), "took", time.Since(x.since))
		case errors.Is(err, ErrBusy):
			r.hints[m.To] = hint{free: math.MaxUint64, occupied: true, at: time.Now()}
			r.wake.Notify()
		case errors.Is(err, ErrNoRoom) && to.Measured:
			r.hints[m.To] = hint{free: minus(x.freeNeeded(), 1), at: time.Now()}
			r.begun[m.Set.ID] = begun{epoch: m.Set.Epoch} // so that the next plan does not insist on this target
			r.cfg.Logger.Debug("replica set does not fit its target", "set", uint32(m.Set.ID), "err", err)
		case x.interrupted:
			r.wake.Notify()
		case errors.Is(err, cluster.ECONFLICT) || ctx.Err() != nil:
			r.cfg.Logger.Debug("replica set changed during its move", "set", uint32(m.Set.ID), "err", err)
		default:
			r.total.Failed++
			earlier := r.failed[m.Set.ID].count
			rest := wait.Backoff{First: r.cfg.Retry, Max: 30 * r.cfg.Retry}.Delay(earlier)
			r.failed[m.Set.ID] = failure{why: err.Error(), to: m.To, count: earlier + 1, until: time.Now().Add(rest)}
			r.cfg.Logger.Warn("failed to move replica set; will retry", event.Repair.Attr(), "set", uint32(m.Set.ID), "reason", m.Reason.String(), "err", err)
		}
	})
}
