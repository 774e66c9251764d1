package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/mutation"
)

// maxTries bounds the sets that one put tries, including those that turn out to be full.
const maxTries = 32

// reconnects is the number of attempts of one put in which a lost connection to a
// responsive node does not count as a failure of the store.
const reconnects = 2

// Place writes a blob to all members of a replica set and returns where it is.
// alloc returns a new blob id; each attempt needs one. abandoned lists the ids of
// the attempts that did not win, also with an error. They will never be used.
//
// Place returns only when nothing refers to data any more.
//
// Errors: ENOSPC (every set is out of space, or there is no set), EAGAIN (too few
// stores are available, or those with space are down), EINVAL (no data, or too much),
// the error of alloc, or ctx's.
func (p *Placement) Place(ctx context.Context, g cluster.GroupID, o Options, alloc func() (cluster.BlobID, error), data [][]byte) (placed Placed, abandoned []cluster.BlobID, err error) {
	n := 0
	for _, d := range data {
		n += len(d)
	}
	if n == 0 || n > cluster.MaxBlob {
		return Placed{}, nil, fmt.Errorf("placement: invalid blob size %d: %w", n, cluster.EINVAL)
	}
	unused := make(chan struct{})
	defer func() { <-unused }()
	w := p.newPut(g, alloc, data, n, unused)
	defer w.drop()
	sets := p.setsFor(g, o)
	w.opts, w.sets = o, o.eligible(sets, p.cfg.Monitor)
	if len(w.sets) == 0 && len(sets) > 0 {
		return Placed{}, nil, fmt.Errorf("placement: no writable replica set satisfies min_copies=%d: %w", o.MinCopies, cluster.EAGAIN)
	}
	if !o.Code.IsZero() {
		if err := w.encode(); err != nil {
			return Placed{}, nil, err
		}
	}
	won, err := w.run(ctx)
	if o.Urgent {
		err = p.cfg.Review(ctx, g, o, err)
	}
	abandoned = w.ids(won)
	if len(abandoned) > 0 {
		placed.Abandoned = slices.Min(abandoned)
	}
	if err != nil {
		return placed, abandoned, err
	}
	p.puts.observe(won.age())
	p.budget.earn()
	if won.set.reduced() {
		p.reduced.Add(1)
	}
	placed.Blob, placed.Set, placed.Epoch = won.id, won.set.ID, won.set.Epoch
	placed.Len, placed.CRC = uint32(w.len), w.sums.Whole(w.len)
	return placed, abandoned, nil
}

// newPut returns a put that closes unused when nothing refers to data any more.
func (p *Placement) newPut(g cluster.GroupID, alloc func() (cluster.BlobID, error), data [][]byte, n int, unused chan<- struct{}) *put {
	sums := bufpool.Get(checksum.Size(n))
	w := &put{
		p: p, group: g, data: data, len: n, alloc: alloc,
		sums:    checksum.Sums(sums.B[:0]).Append(data...),
		results: make(chan result, maxTries),
	}
	w.refs.Store(1)
	w.release = func() {
		sums.Release()
		close(unused)
	}
	return w
}

// A put is one call of Place.
type put struct {
	p       *Placement
	group   cluster.GroupID
	data    [][]byte
	sums    checksum.Sums
	len     int
	coded   *erasure.Coded // nil for a replicated blob
	alloc   func() (cluster.BlobID, error)
	results chan result
	refs    atomic.Int32 // users of data and sums: Place, and each copy in flight
	release func()

	opts     Options
	sets     []SetInfo // the sets that opts allows
	attempts []*attempt
	running  []*attempt // attempts whose result has not been received
	refused  int        // attempts that ran out of space
	hedged   bool
	tried    []cluster.ReplicaSetID
}

// An attempt puts the blob to one set under one id.
type attempt struct {
	id      cluster.BlobID
	set     SetInfo
	left    atomic.Int32  // copies that are not stored yet
	failed  atomic.Bool   // a copy failed, so the attempt cannot win
	full    atomic.Bool   // the failure was ENOSPC
	done    []atomic.Bool // by member
	there   []atomic.Bool // by member: the copy is stored, and deleteCopy has not claimed it
	hops    []*hop        // by member; nil: a direct put
	begun   int64
	cancel  context.CancelFunc
	lenient bool // see reconnects
}

func (a *attempt) age() time.Duration { return time.Duration(now() - a.begun) }

// A result is the outcome of an attempt.
type result struct {
	a   *attempt
	err error
}

func (w *put) drop() {
	if w.refs.Add(-1) == 0 {
		w.release()
	}
}

// run makes attempts until one succeeds, and returns that one.
func (w *put) run(ctx context.Context) (*attempt, error) {
	timer := time.NewTimer(w.p.cfg.Hedge)
	defer timer.Stop()
	defer w.end()
	var last error
	for {
		if len(w.running) == 0 {
			set, ok := w.next(w.sets)
			if !ok {
				if last == nil || errors.Is(last, cluster.ENOSPC) && w.p.spaceIsDown(w.sets, w.opts.Upkeep) {
					return nil, w.noSet()
				}
				return nil, last
			}
			if err := w.begin(ctx, set); err != nil {
				return nil, err
			}
		}
		select {
		case r := <-w.results:
			if r.err == nil {
				return r.a, nil
			}
			w.running = slices.DeleteFunc(w.running, func(a *attempt) bool { return a == r.a })
			if errors.Is(r.err, cluster.ENOSPC) {
				w.refused++ // does not count against Config.Attempts, since another set may have space
			}
			last = worse(last, r.err)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
		case <-timer.C:
			if err := w.review(ctx); err != nil {
				return nil, err
			}
			timer.Reset(min(reviewInterval, w.p.cfg.Hedge))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// next chooses one of sets for another attempt, if the put has attempts left.
func (w *put) next(sets []SetInfo) (SetInfo, bool) {
	if len(w.attempts)-w.refused >= w.p.cfg.Attempts || len(w.attempts) >= maxTries {
		return SetInfo{}, false
	}
	if w.opts.Striped {
		if set, ok := w.p.home(sets, w.opts.Stripe, w.tried, w.opts.Upkeep); ok {
			return set, true
		}
	}
	if set, ok := w.p.preferred(w.group, w.opts, sets, w.tried); ok {
		return w.evenOut(w.spreadStart(set, sets), sets), true
	}
	set, ok := w.p.choose(sets, w.tried, w.opts.Upkeep)
	if !ok {
		return set, false
	}
	if w.mustAvoid(set) {
		return w.insteadOf(set, sets), true
	}
	return w.evenOut(set, sets), true
}

// mustAvoid reports whether a client would wait for a slow member of a set.
func (w *put) mustAvoid(s SetInfo) bool {
	return w.opts.Urgent && slices.ContainsFunc(s.Members, w.p.slow)
}

// insteadOf returns the best of the sets without a slow member, which is a reduced one, or else the slow set itself.
// Speed never justifies a single copy.
func (w *put) insteadOf(slow SetInfo, sets []SetInfo) SetInfo {
	unfit := func(s SetInfo) bool {
		return len(s.Members) < 2 || w.mustAvoid(s) || slices.ContainsFunc(s.Members, w.p.unavailable)
	}
	fast, ok := w.p.choose(slices.DeleteFunc(slices.Clone(sets), unfit), w.tried, w.opts.Upkeep)
	if !ok {
		return slow
	}
	return fast
}

// noSet returns the error for a put that has no set to go to.
func (w *put) noSet() error {
	return fmt.Errorf("placement: none of the group's %d replica sets can be written: %w", len(w.sets), w.p.noSetReason(w.sets, w.opts.Disk, w.opts.Upkeep))
}

// begin starts an attempt on a set.
func (w *put) begin(ctx context.Context, set SetInfo) error {
	id, err := w.alloc()
	if err != nil {
		return err
	}
	w.tried = append(w.tried, set.ID)
	n := len(set.Members)
	flags := make([]atomic.Bool, 2*n)
	a := &attempt{id: id, set: set, begun: now(), done: flags[:n], there: flags[n:], lenient: len(w.attempts)-w.refused < reconnects}
	ctx, a.cancel = context.WithTimeout(context.WithoutCancel(ctx), w.p.cfg.Timeout) // ended by the result, or by end
	a.hops = w.chain(ctx, set.Members)
	a.left.Store(int32(n))
	if mutation.PutEverywhere.Broken() && n > 1 {
		a.left.Add(-1)
	}
	w.attempts, w.running = append(w.attempts, a), append(w.running, a)
	w.refs.Add(int32(n))
	for i := range set.Members {
		go w.copyTo(ctx, a, i)
	}
	return nil
}

// copyTo stores the copy of member i. The last copy to succeed, or the first to fail, sends the
// attempt's result.
func (w *put) copyTo(ctx context.Context, a *attempt, i int) {
	id := a.set.Members[i]
	st := w.p.stores.get(id)
	large := w.len >= minChained
	if large {
		st.bulk.inFlight.Add(1)
		defer st.bulk.inFlight.Add(-1)
	}
	u, err := w.send(ctx, a, i)
	a.done[i].Store(true)
	if err == nil {
		if large {
			st.bulk.observe(w.perMiB(a.age()))
		}
		if !a.hops[i].active() { // a forwarded copy does not show that this node can reach the store
			st.succeed()
		}
		st.setUsage(u, w.opts.Upkeep)
		a.there[i].Store(true)
		if a.failed.Load() {
			w.deleteCopy(ctx, a, i)
		} else if a.left.Add(-1) == 0 {
			a.cancel()
			w.results <- result{a: a}
		}
		return
	}
	full := errors.Is(err, cluster.ENOSPC)
	switch {
	case a.hops[i].active():
		// The attempt is over, and the error need not be this member's.
	case full:
		st.fill(w.opts.Upkeep)
	case ctx.Err() != nil:
		// Cancelled, or timed out in a long queue. diagnose detects a stalled store.
	case a.lenient && w.p.transient(ctx, id, err):
		st.suspected.set()
		w.p.cfg.Logger.Debug("put lost its connection", "store", id, "blob", a.id, "err", err)
	default:
		w.p.markFailed(id, err)
	}
	first := a.failed.CompareAndSwap(false, true)
	a.cancelHopsFrom(i)
	if first {
		if a.full.Store(full); !full {
			a.cancel()
		}
		w.results <- result{a, err}
		for i := range a.there {
			w.deleteCopy(ctx, a, i)
		}
	}
}

// send sends member i its copy, and then drops its reference to the data.
func (w *put) send(ctx context.Context, a *attempt, i int) (segment.Usage, error) {
	defer w.drop()
	id := a.set.Members[i]
	addr, _ := w.p.cfg.Map.Addr(id)
	st := w.p.stores.get(id)
	data, sums, n := w.data, w.sums, w.len
	if w.coded != nil {
		s := &w.coded.Shards[i]
		data, sums, n = s.Data, s.Sums, w.len/int(w.coded.Code.K)
	}
	st.busy.Add(int64(n))
	defer st.busy.Add(-int64(n))
	o := blob.PutOptions{Meta: segment.Meta{Set: a.set.ID, Epoch: a.set.Epoch}, Upkeep: w.opts.Upkeep}
	if h := a.hops[i]; h != nil {
		if u, err := w.forward(ctx, a, i, o); h.active() {
			return u, err
		}
	}
	if !w.p.cfg.Client.Local(id) { // a local store has only its own queue
		cost := ioqueue.Cost{Reads: 1, Bytes: int64(n)}
		if err := st.puts.Await(ctx, ioqueue.UserOf(ctx), cost); err != nil {
			return segment.Usage{}, err
		}
		defer st.puts.Leave(cost)
	}
	return w.p.cfg.Client.Put(ctx, addr, id, w.key(a, i), o, sums, data)
}

// key returns the key under which member i gets its copy.
func (w *put) key(a *attempt, i int) cluster.BlobKey {
	k := cluster.BlobKey{Group: w.group, Blob: a.id}
	if w.coded != nil {
		k.Shard = uint8(i + 1)
	}
	return k
}

// ids returns the blob ids of all attempts except won.
func (w *put) ids(won *attempt) (ids []cluster.BlobID) {
	for _, a := range w.attempts {
		if a != won {
			ids = append(ids, a.id)
		}
	}
	return ids
}

// worse returns which of two errors to report. It is ENOSPC only if nothing else went wrong.
func worse(a, b error) error {
	if !errors.Is(b, cluster.ENOSPC) {
		b = &failure{"no replica set took the blob", cluster.EAGAIN, b}
	}
	if a == nil || errors.Is(a, cluster.ENOSPC) {
		return b
	}
	return a
}
