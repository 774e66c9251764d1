package vfs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/home"
)

// This file reads expensive data through its home (package home), and serves as one.
//
// Nodes that ask each other cannot deadlock. A load that asks a home holds only a turn in a queue
// of that home. A home's read for a peer waits only in the queue of a store, a remote or the disk cache,
// whose turns belong to loads that ask no home. The two kinds of queues share neither memory nor
// connections. A home does not wait for a frame that it is itself getting from another node either.
//
// A front-end that reads a blob through its home keeps only what it reads often, in memory. If a home is dead or
// slow, a read waits once for about a second, or longer if the data's source is slow too. The other nodes then
// fetch that home's share of the data again. pNFS sends a client directly to the homes only for a file's first 16
// GiB. For erasure-coded data on hard disks, it does so only if cache.disk is set.

// onSlowDisks reports whether the data on some stores is worth caching at a home and on disk. Most virtual disks
// claim to rotate, whatever is behind them. A disk cache or a class shows that the administrator considers them slow.
func (l *blobLoader) onSlowDisks(stores []cluster.StoreID, class cluster.DiskClass) bool {
	consideredSlow := l.cfg.DiskCache != nil || class == cluster.HDD
	return l.cfg.AllDisksSlow || consideredSlow && l.cfg.Locator.OnHardDisks(stores)
}

// bypassesDiskCache reports whether the node has a disk cache that is of no use for a located segment,
// because all copies or shards of its blob are on SSDs already.
func (l *blobLoader) bypassesDiskCache(s *segment) bool {
	if l.cfg.DiskCache == nil || s.object != nil {
		return false
	}
	for i := range s.members {
		if l.onSlowDisks(s.members[i:i+1], s.disk) {
			return false
		}
	}
	return true
}

// cacheFor returns the cache through which a located segment is loaded.
func (l *blobLoader) cacheFor(s *segment) *blobcache.Cache {
	switch {
	case l.leftToPageCache(s):
		return l.cache.Passing()
	case l.bypassesDiskCache(s):
		return l.cache.MemoryOnly()
	}
	return l.cache
}

// keptHead is how many bytes at the start of each file enter the cache at their first read, wherever they are stored.
const keptHead = 64 << 20

// leftToPageCache reports whether a segment is far into a large file, and is loaded from a fast disk of this
// node. The kernel then caches its bytes too, and a model or an archive is rarely read twice.
func (l *blobLoader) leftToPageCache(s *segment) bool {
	local := s.off >= keptHead && s.store != 0 && l.cfg.Locator.NodeOf(s.store) == l.cfg.Node
	return local && !l.expensive(s)
}

// expensive reports whether a located segment's blob is read through its home.
func (l *blobLoader) expensive(s *segment) bool {
	switch {
	case s.blob == 0:
		return false
	case s.object != nil:
		return !s.object.Corrupt // its reads must fail, even if a home has cached it
	case !s.code.IsZero() && l.cfg.DiskCache != nil:
		return !l.bypassesDiskCache(s) // one shard on a hard disk slows down the whole blob
	}
	return l.onSlowDisks(s.members, s.disk)
}

// stripedByShard reports whether pNFS reads a located segment at the nodes of its shards, and not at its home.
// Without a disk cache, most reads of coded data are cold, and a home would double their traffic.
// Each of those nodes caches only its shards, so their memory adds up too.
func (l *blobLoader) stripedByShard(s *segment) bool {
	return !s.code.IsZero() && l.cfg.DiskCache == nil
}

// HasHome reports whether a blob is cached at its home, and not by each node that reads it.
func (s *System) HasHome(k blobcache.Key) bool {
	m, err := s.mount(File{Volume: k.Group})
	segs := []segment{{blob: k.Blob}}
	return err == nil && locate(m.View, segs) && m.loader.expensive(&segs[0])
}

// BypassesDiskCache reports whether the node has a disk cache, but does not use it for a blob that is on SSDs.
func (s *System) BypassesDiskCache(k blobcache.Key) bool {
	m, err := s.mount(File{Volume: k.Group})
	segs := []segment{{blob: k.Blob}}
	return err == nil && locate(m.View, segs) && m.loader.bypassesDiskCache(&segs[0])
}

// remoteHomeCalls bounds the loads from all remotes through one home. Further loads bypass the home. The
// connections to a home carry at least 768 calls, so stalled remotes leave room for the queue of stored data.
const remoteHomeCalls = 2 * remoteLoads

// homeLoader returns the function that loads parts of a located segment's blob through s.home.
func (l *blobLoader) homeLoader(user ioqueue.User, s segment) blobcache.Load {
	request := home.Request{Group: l.ID, Blob: s.blob, Generation: l.Generation, User: user.ID}
	return func(_ context.Context, dst []byte, off uint32) error {
		if s.object != nil {
			calls := l.queues.remoteCallsTo(s.home)
			if !calls.take(1, remoteHomeCalls) {
				return cmp.Or(l.bypassHome(user, s, dst, off), blobcache.ErrKeptElsewhere)
			}
			defer calls.give(1)
			defer l.gates.of(s.object.Remote).begin()()
		}
		q := request
		q.Off, q.Len = off, uint32(len(dst))
		unkept, err := l.cfg.Homes.Load(l.base, s.home, q, dst, func() error { return l.bypassHome(user, s, dst, off) })
		if err != nil || unkept && l.cfg.DiskCache != nil {
			return err
		}
		return blobcache.ErrKeptElsewhere
	}
}

// bypassHome fills dst from the source of a located segment's blob, after a turn in its queue.
func (l *blobLoader) bypassHome(user ioqueue.User, s segment, dst []byte, off uint32) error {
	s.home, s.blobOff = "", off
	queue, cost := l.queues.of(l.origin(&s)), ioqueue.Cost{Reads: 1, Bytes: int64(len(dst))}
	if err := queue.Enter(l.base, user, cost); err != nil {
		return err
	}
	defer queue.Leave(cost)
	return l.limited(&s, l.loadFunc(user, &s))(context.Background(), dst, off)
}

// peerReads admits and counts the reads that a System does for other nodes.
type peerReads struct {
	served atomic.Uint64 // bytes

	mu     sync.Mutex
	closed bool
}

// enter adds a read to tasks, unless close has been called.
func (p *peerReads) enter(tasks *sync.WaitGroup) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		tasks.Add(1)
	}
	return !p.closed
}

func (p *peerReads) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}

// ServedToPeers returns the number of bytes that ReadForPeer has returned.
func (s *System) ServedToPeers() uint64 { return s.peers.served.Load() }

// ReadForPeer is a home.Server. It asks no other home. It may be called during and after Shutdown.
func (s *System) ReadForPeer(ctx context.Context, q home.Request) (home.Reply, error) {
	if !s.peers.enter(&s.tasks) {
		return home.Reply{}, cluster.EAGAIN
	}
	defer s.tasks.Done()
	m, err := s.mount(File{Volume: q.Group})
	if err != nil || m.Generation != q.Generation {
		return home.Reply{}, home.ErrDeclined
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.base, cancel)()
	rd := newReading()
	answer, err := m.loader.readForPeer(ctx, rd, q)
	if err != nil {
		rd.free()
		return home.Reply{}, err
	}
	s.peers.served.Add(uint64(q.Len))
	return home.Reply{Answer: answer, Bufs: rd.bufs, Release: rd.release}, nil
}

// readForPeer fills rd.bufs with the bytes of a request.
func (l *blobLoader) readForPeer(ctx context.Context, rd *reading, q home.Request) (home.Answer, error) {
	segs := []segment{{blob: q.Blob, blobOff: q.Off, n: q.Len}}
	s := &segs[0]
	if q.Len == 0 || !locate(l.View, segs) || uint64(q.Off)+uint64(q.Len) > uint64(s.blobLen) {
		return home.Answer{}, home.ErrDeclined // this replica may be behind the reader's, or ahead
	}
	if s.object != nil && wholeObject(s.object) {
		s.blobOff, s.n = 0, s.blobLen
	}
	answer, err := l.acquireForPeer(ctx, rd, ioqueue.Client(q.User), s)
	if err != nil {
		return answer, err
	}
	skip, want := int(q.Off-s.blobOff), int(q.Len)
	for i := range rd.parts {
		b, err := rd.parts[i].Wait(ctx)
		switch {
		case ctx.Err() != nil:
			return answer, ctx.Err()
		case errors.Is(err, cluster.ENOBLOB): // it has moved, and this replica is behind
			return answer, home.ErrDeclined
		case err != nil:
			return answer, home.ErrFetch.Errorf("%v", err)
		}
		from := min(skip, len(b))
		to := min(from+want, len(b))
		if from < to {
			rd.bufs = append(rd.bufs, b[from:to])
		}
		skip, want = skip-from, want-(to-from)
	}
	return answer, nil
}

// acquireForPeer waits for a user's turn, and acquires the parts of a located segment. It loads the
// missing ones with one request to the source.
func (l *blobLoader) acquireForPeer(ctx context.Context, rd *reading, user ioqueue.User, s *segment) (home.Answer, error) {
	source, cost := l.estimateHere(s)
	answer := home.Answer{Fetched: cost.Reads > 0 && source.Kind != FromDiskCache, HasDisk: l.cfg.DiskCache != nil}
	var t *turn
	if cost.Reads > 0 {
		queue, began := l.queues.of(source), time.Now()
		if err := queue.Enter(ctx, user, cost); err != nil {
			return answer, home.ErrDeclined
		}
		t, answer.Queued = &turn{need: ioqueue.Need{Queue: queue, Cost: cost}}, time.Since(began)
	}
	// Two nodes can each take the other for the home. The one that has asked first finds its own call here.
	if l.cfg.Homes.Asking(blobcache.Key{Group: l.ID, Blob: s.blob}) {
		t.release()
		return answer, home.ErrDeclined
	}
	span := newSpanLoader(s, l.limited(s, l.loadFunc(user, s)))
	rd.parts = l.cacheFor(s).Acquire(rd.parts, l.cacheKey(s.blob), s.blobLen, s.blobOff, s.n, false, span.fill, span.collect)
	span.run(l.tasks, t)
	return answer, nil
}

// homeStriping returns a Striping that sends each part of a file to its home. The pattern repeats after
// maxStripingNodes units, so a server may have to ask the home for the rest of a larger file.
func (m *mount) homeStriping(f File, size uint64, sample *segment, servers []cluster.NodeID) (Striping, error) {
	view, err := m.replica.viewOf(f)
	if err != nil {
		return Striping{}, err
	}
	unit := uint64(stripingUnit)
	if sample.object != nil && sample.object.Imported() { // its blobs are full and aligned
		unit = cluster.MaxBlob
	}
	for size > unit*maxStripingNodes && unit < cluster.MaxBlob {
		unit *= 2
	}
	homes, nodes := m.cfg.Homes.Nodes(), make([]cluster.NodeID, min((size+unit-1)/unit, maxStripingNodes))
	for i := range nodes {
		start := uint64(i) * unit
		blob := blobcache.Key{Group: m.ID, Blob: extentAt(view, f.Ino, (start+min(start+unit, size))/2).blob}
		nodes[i] = home.Among(homes, blob)
		if !slices.Contains(servers, nodes[i]) {
			nodes[i] = home.Among(servers, blob)
		}
	}
	return Striping{Unit: uint32(unit), Nodes: nodes}, nil
}
