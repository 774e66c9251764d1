package vfs

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A read that misses the cache waits for its turn at the source of the data before the cache
// allocates a frame for it, and before any timeout of the source begins. Each source has its own
// queue. A store has a second queue on its own node, for the reads of all front-ends and jobs. A
// load enters that one while it holds its turn here, and never the other way round.
//
// A home has one queue for each remote, one for each of its own stores, and one for all other stores.
// It waits for a stalled remote or for its own disk, but soon reads another copy if another node's disk hangs.
//
// A turn belongs to the loads that it admitted. A reader that waits for another reader's load
// holds none.

// A SourceKind is a kind of place that a front-end loads data from.
type SourceKind string

// The kinds of sources.
const (
	FromStore       SourceKind = "store"
	FromRemote      SourceKind = "remote"
	FromDiskCache   SourceKind = "cache"
	FromHome        SourceKind = "home"
	FromDirectories SourceKind = "listing"  // the pages of large directories
	FromMetadata    SourceKind = "metadata" // see Admit
)

// A Source is a place that a front-end loads data from.
type Source struct {
	Kind SourceKind
	ID   uint32         // of the store or the remote
	Node cluster.NodeID // the home

	ownStore cluster.StoreID // the home's own store that has the data, or 0
}

// limit returns how much a front-end loads from a kind of source at a time.
func (k SourceKind) limit() ioqueue.Cost {
	switch k {
	case FromRemote, FromHome:
		return ioqueue.Cost{Reads: remoteLoads, Bytes: remoteLoads * blobcache.Frame}
	case FromDirectories:
		return ioqueue.Cost{Reads: maxListings}
	case FromMetadata:
		return metadataTurn
	case FromDiskCache:
		return ioqueue.Cost{Reads: 64, Bytes: 16 << 20}
	}
	return ioqueue.Cost{Reads: 64, Bytes: 32 << 20}
}

// minLoadMemory is the least memory for the loads from all sources, in bytes.
const minLoadMemory = 32 << 20

// readQueues holds the queue of each source, for all volumes.
type readQueues struct {
	pool   *ioqueue.Pool
	homes  *ioqueue.Pool // separate, or the loads that wait for other nodes would crowd out those that serve them
	queues sync.Map      // Source -> *ioqueue.Queue; the ID of a home's Source is the remote, or 0

	homeParts sync.Map // that ID -> *ioqueue.Pool, a part of homes
	homeCalls sync.Map // cluster.NodeID -> *budget; see remoteHomeCalls
}

// newReadQueues returns queues whose loads together may fill half of a cache. Those from homes may fill
// another quarter.
func newReadQueues(cache *blobcache.Cache) *readQueues {
	return &readQueues{
		pool:  ioqueue.NewPool(func() int64 { return max(cache.Limit()/2, minLoadMemory) }),
		homes: ioqueue.NewPool(func() int64 { return max(cache.Limit()/4, minLoadMemory) }),
	}
}

func (t *readQueues) of(s Source) *ioqueue.Queue {
	q, ok := t.queues.Load(s)
	if !ok {
		pool := t.pool
		if s.Kind == FromHome {
			part, _ := t.homeParts.LoadOrStore(s.ID, t.homes.Part())
			pool = part.(*ioqueue.Pool)
		}
		q, _ = t.queues.LoadOrStore(s, ioqueue.New(s.Kind.limit(), pool))
	}
	return q.(*ioqueue.Queue)
}

// remoteCallsTo returns the count of the loads of remote data through a home.
func (t *readQueues) remoteCallsTo(home cluster.NodeID) *budget {
	calls, _ := t.homeCalls.LoadOrStore(home, new(budget))
	return calls.(*budget)
}

// ReadQueues describes the queue of each source that has been read from. The queues of a home count as one.
func (s *System) ReadQueues() map[Source]ioqueue.Stats {
	all := map[Source]ioqueue.Stats{}
	for key, q := range s.queues.queues.Range {
		source := key.(Source)
		if source.Kind == FromHome {
			source = Source{Kind: FromHome, Node: source.Node}
		}
		all[source] = ioqueue.Sum(all[source], q.(*ioqueue.Queue).Stats())
	}
	return all
}

// A turn is a place in the queue of a source. It ends when its holder has released it and the loads
// that it started have ended. A nil turn belongs to a read that was expected to need no load.
type turn struct {
	need  ioqueue.Need
	loads atomic.Int32 // running loads, less 1 once the holder has released the turn
}

// starter returns a function that starts loads by calling start, as part of the turn.
func (t *turn) starter(start func(func())) func(func()) {
	if t == nil {
		return start
	}
	return func(load func()) {
		t.loads.Add(1)
		start(func() {
			defer t.release() // the RPC server recovers from a panic in a reader's own load
			load()
		})
	}
}

func (t *turn) release() {
	if t != nil && t.loads.Add(-1) < 0 {
		t.need.Leave()
	}
}

// A turnSet holds the turns of one read, with one turn for each of its sources.
type turnSet []turn

// at returns the turn in a queue, or nil.
func (turns turnSet) at(q *ioqueue.Queue) *turn {
	for i := range turns {
		if turns[i].need.Queue == q {
			return &turns[i]
		}
	}
	return nil
}

func (turns turnSet) release() {
	for i := range turns {
		turns[i].release()
	}
}

// origin returns the store or remote that a located segment is loaded from, and records a store in s.
func (l *blobLoader) origin(s *segment) Source {
	if s.object != nil {
		return Source{Kind: FromRemote, ID: uint32(s.object.Remote)}
	}
	s.store = l.cfg.Blobs.Source(s.location(), s.blobOff)
	return Source{Kind: FromStore, ID: uint32(s.store)}
}

// estimate returns what it costs to load the missing parts of a located segment, and from where.
// The cost is zero if nothing is missing. It records a home in s.
func (l *blobLoader) estimate(s *segment) (Source, ioqueue.Cost) {
	source, cost := l.estimateHere(s)
	if cost.Reads == 0 || source.Kind == FromDiskCache || s.direct || !l.expensive(s) {
		return source, cost
	}
	s.home = l.cfg.Homes.Elsewhere(blobcache.Key{Group: l.ID, Blob: s.blob})
	if s.home == "" {
		return source, cost
	}
	atHome := Source{Kind: FromHome, Node: s.home}
	if s.object != nil {
		atHome.ID = uint32(s.object.Remote)
	} else {
		atHome.ownStore = l.storeAtHome(s)
	}
	return atHome, cost
}

// storeAtHome returns a store of s.home that has the first bytes of a segment, or 0. It needs the store that origin records.
func (l *blobLoader) storeAtHome(s *segment) cluster.StoreID {
	for _, id := range s.members {
		hasBytes := s.code.IsZero() || id == s.store
		if hasBytes && l.cfg.Locator.NodeOf(id) == s.home {
			return id
		}
	}
	return 0
}

// estimateHere is estimate for a load that asks no home.
func (l *blobLoader) estimateHere(s *segment) (Source, ioqueue.Cost) {
	miss := l.cacheFor(s).Missing(l.cacheKey(s.blob), s.blobLen, s.blobOff, s.n, s.wide)
	cost := ioqueue.Cost{Reads: miss.Loads, Bytes: miss.Bytes}
	switch {
	case miss.Loads == 0:
		return Source{}, cost
	case miss.Lower:
		return Source{Kind: FromDiskCache}, cost
	case s.object != nil && wholeObject(s.object):
		cost.Bytes = max(cost.Bytes, int64(s.blobLen))
	}
	return l.origin(s), cost
}

// tryAdmit returns a turn for reading a segment ahead, if its source has room. Read-ahead never waits.
func (l *blobLoader) tryAdmit(s *segment) (t *turn, ok bool) {
	source, cost := l.estimate(s)
	if cost.Reads == 0 {
		return nil, true
	}
	q := l.queues.of(source)
	if !q.TryEnter(cost) {
		return nil, false
	}
	return &turn{need: ioqueue.Need{Queue: q, Cost: cost}}, true
}

// admit waits until a read may load the missing parts of its segments, and sets their queues.
// The caller releases the turns once it has started the loads.
func (l *blobLoader) admit(r *Request, segs []segment) (turnSet, error) {
	var needs []ioqueue.Need
	var gate *remoteGate
	for i := range segs {
		s := &segs[i]
		if !s.unacquired() {
			continue
		}
		source, cost := l.estimate(s)
		if cost.Reads == 0 {
			continue
		}
		if earlier := widenedOver(segs[:i], s); earlier != nil {
			s.queue, s.home = earlier.queue, earlier.home
			continue
		}
		if s.object != nil && source.Kind != FromDiskCache {
			gate = l.gates.of(s.object.Remote)
		}
		s.queue = l.queues.of(source)
		needs = addNeed(needs, s.queue, cost)
	}
	if len(needs) == 0 {
		return nil, nil
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Queue))
	ctx := r.ctx
	if gate != nil {
		var stop func()
		ctx, stop = gate.patience(ctx)
		defer stop()
	}
	if err := ioqueue.EnterAll(ctx, r.user(), needs); err != nil {
		return nil, again("waiting to read data", err)
	}
	turns := make(turnSet, len(needs))
	for i := range needs {
		turns[i].need = needs[i]
	}
	return turns, nil
}

func addNeed(needs []ioqueue.Need, q *ioqueue.Queue, cost ioqueue.Cost) []ioqueue.Need {
	i := slices.IndexFunc(needs, func(n ioqueue.Need) bool { return n.Queue == q })
	if i < 0 {
		return append(needs, ioqueue.Need{Queue: q, Cost: cost})
	}
	needs[i].Cost = needs[i].Cost.Plus(cost)
	return needs
}

// widenedOver returns an earlier segment whose load will also bring the bytes of s, or nil. Small
// overwrites cut one frame into many segments, and the read must pay for that frame only once.
func widenedOver(earlier []segment, s *segment) *segment {
	lastFrame := func(s *segment) uint32 { return (s.blobOff + s.n - 1) / blobcache.Frame }
	for i := range earlier {
		e := &earlier[i]
		if e.blob == s.blob && e.wide && e.queue != nil && e.blobOff <= s.blobOff && lastFrame(e) == lastFrame(s) {
			return e
		}
	}
	return nil
}
