package blob

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/tcpopt"
)

// A Store holds the blobs of one disk. *segment.Store implements it.
type Store interface {
	Put(ctx context.Context, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data ...[]byte) error
	Read(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error)
	Delete(ctx context.Context, keys []cluster.BlobKey) error
	List(g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error)
	Stat(key cluster.BlobKey) (segment.Info, error)
	Usage() segment.Usage
	Failed() error
}

// A directReader is a Store that can read into the caller's memory.
type directReader interface {
	ReadInto(ctx context.Context, key cluster.BlobKey, off uint32, dst []byte) error
}

// A watched Store knows whether its disk hangs.
type watched interface {
	Unresponsive() error
}

// A sectioned Store can expose a blob's location in a file, for sendfile.
type sectioned interface {
	Section(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Section, bool)
}

// leastSection is the smallest read, in bytes, that uses sendfile.
const leastSection = 64 << 10

// A Server serves a node's stores.
type Server struct {
	log    *slog.Logger
	mu     sync.Mutex // serializes changes to stores
	stores atomic.Pointer[map[cluster.StoreID]Store]
	pulls  atomic.Pointer[puller]                     // nil until Pulls is called
	maker  atomic.Pointer[Maker]                      // nil until Makes is called
	marks  atomic.Pointer[Marks]                      // nil until Marks is called
	gone   atomic.Pointer[func(cluster.GroupID) bool] // nil until Refuses is called

	disks    *perStore[disk]
	arrivals *arrivals
}

// A disk holds what the moves to and from one store share.
type disk struct {
	slots slots
	// moved is a lock that makes checking a copy atomic with deleting or replacing it. It is a
	// channel because testing/synctest does not see a wait for a mutex.
	moved chan struct{}
}

func (s *Server) disk(id cluster.StoreID) *disk {
	return s.disks.get(id, func() *disk { return &disk{moved: make(chan struct{}, 1)} })
}

// perStore has a value for each store that a server has served. The value outlasts Remove, because
// requests in flight do too.
type perStore[T any] struct {
	mu     sync.Mutex
	values map[cluster.StoreID]*T
}

func (p *perStore[T]) get(id cluster.StoreID, create func() *T) *T {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.values == nil {
		p.values = map[cluster.StoreID]*T{}
	}
	if p.values[id] == nil {
		p.values[id] = create()
	}
	return p.values[id]
}

// NewServer returns a server without stores.
func NewServer(log *slog.Logger) *Server {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	s := &Server{log: log, disks: new(perStore[disk]), arrivals: new(arrivals)}
	s.stores.Store(&map[cluster.StoreID]Store{})
	return s
}

// Add serves a store under the id that the cluster gave it.
func (s *Server) Add(id cluster.StoreID, st Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := maps.Clone(*s.stores.Load())
	m[id] = st
	s.stores.Store(&m)
}

// Remove stops serving a store. Requests in flight continue.
func (s *Server) Remove(id cluster.StoreID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := maps.Clone(*s.stores.Load())
	delete(m, id)
	s.stores.Store(&m)
}

// Local returns the store with the id, if this node has it.
func (s *Server) Local(id cluster.StoreID) (Store, bool) {
	st, ok := (*s.stores.Load())[id]
	return st, ok
}

// Stores returns the ids that are served.
func (s *Server) Stores() []cluster.StoreID {
	m := *s.stores.Load()
	return slices.Collect(maps.Keys(m))
}

// Refuses sets the function that identifies the groups of purged volumes. Puts and pulls for
// them return ESTALE.
func (s *Server) Refuses(gone func(cluster.GroupID) bool) { s.gone.Store(&gone) }

func (s *Server) refuses(g cluster.GroupID) bool {
	gone := s.gone.Load()
	return gone != nil && (*gone)(g)
}

// Serve answers one request. An error is a cluster.Errno: ENOBLOB, ECORRUPT,
// ECONFLICT, ENOSPC, EDISK (also for a store that is not here), ESTALE (see Refuses),
// EAGAIN, EINVAL, EVERSION.
func (s *Server) Serve(ctx context.Context, req *Request) (Reply, error) {
	h, err := parseHead(req.Head)
	if err != nil {
		return Reply{}, err
	}
	st, ok := s.Local(h.store)
	if !ok {
		return Reply{}, cluster.EDISK
	}
	r, err := s.serve(ctx, st, &h, req)
	if err == nil {
		return r, nil
	}
	e := errnoOf(err)
	// A read that is still queued is cancelled whenever another copy has answered first.
	gaveUp := h.op == opGet && (ctx.Err() != nil || errors.Is(err, ioqueue.ErrBusy))
	cancelled := errors.Is(err, context.Canceled) || errors.Is(ctx.Err(), context.Canceled)
	if !gaveUp && !cancelled && e != cluster.ENOBLOB && e != cluster.ENOSPC && e != cluster.ESTALE {
		s.log.Warn("blob request failed", "op", h.op, "store", h.store, "group", req.Group, "blob", h.blob, "err", err)
	}
	return Reply{}, e
}

func (s *Server) serve(ctx context.Context, st Store, h *head, req *Request) (Reply, error) {
	key := h.key(req.Group)
	switch h.op {
	case opPut:
		if h.n == 0 || h.n > segment.MaxPayload {
			return Reply{}, cluster.EINVAL
		}
		c := checksum.Size(int(h.n))
		if len(req.Body) != c+int(h.n) {
			return Reply{}, cluster.EINVAL
		}
		ctx := ioqueue.WithUser(ctx, h.user())
		meta := segment.Meta{Set: h.set, Epoch: h.epoch}
		u, err := s.put(ctx, st, key, meta, checksum.Sums(req.Body[:c]), h.flags&putUpkeep != 0, req.Body[c:])
		if err != nil {
			return Reply{}, err
		}
		return Reply{Head: appendUsage(nil, u)}, nil
	case opGet:
		ctx := ioqueue.WithUser(ctx, h.user())
		sendfile := h.flags&getUnchecked != 0 && h.n >= leastSection && !tcpopt.Encrypted(ctx)
		if f, ok := st.(sectioned); ok && sendfile {
			if b, ok := f.Section(ctx, key, h.off, h.n); ok {
				return Reply{Head: rangeHead(b.Off, b.Len), Body: [][]byte{b.Sums}, File: peer.FileRange{FD: b.FD, Off: b.At, Len: b.N}, Done: b.Release}, nil
			}
		}
		b, err := st.Read(ctx, key, h.off, h.n)
		if err != nil {
			return Reply{}, err
		}
		return Reply{Head: rangeHead(b.Off, b.Len), Body: [][]byte{b.Sums, b.Data}, Done: b.Release}, nil
	case opDelete:
		if h.n > MaxDelete || len(req.Body) != int(h.n)*keyLen {
			return Reply{}, cluster.EINVAL
		}
		keys := make([]cluster.BlobKey, h.n)
		for i := range keys {
			keys[i] = parseKey(req.Body[i*keyLen:], req.Group)
		}
		return Reply{}, st.Delete(ctx, keys)
	case opList:
		if h.n > MaxList {
			return Reply{}, cluster.EINVAL
		}
		infos, err := st.List(req.Group, key, int(h.n))
		if err != nil {
			return Reply{}, err
		}
		body := make([]byte, 0, len(infos)*infoLen)
		for i := range infos {
			body = appendInfo(body, &infos[i])
		}
		return Reply{Body: [][]byte{body}}, nil
	case opReserve:
		granted, err := s.reserve(h.store, st, h.reservation(req.Group))
		if !granted {
			return Reply{Head: []byte{0}}, err
		}
		return Reply{Head: []byte{1}}, nil
	case opRelease:
		s.disk(h.store).slots.release(h.reservation(req.Group))
		return Reply{}, nil
	case opStat:
		if h.flags&statVerify != 0 {
			info, err := verify(ctx, st, key)
			return Reply{Head: append(appendInfo(nil, &info), 1)}, err
		}
		info, err := st.Stat(key)
		if err != nil {
			return Reply{}, err
		}
		return Reply{Head: appendInfo(nil, &info)}, nil
	case opDeleteMoved:
		if h.n > MaxDelete || len(req.Body) != int(h.n)*infoLen {
			return Reply{}, cluster.EINVAL
		}
		copies := make([]segment.Info, h.n)
		for i := range copies {
			copies[i] = parseInfo(req.Body[i*infoLen:], req.Group)
		}
		n, err := s.deleteMoved(ctx, h.store, st, copies)
		return Reply{Head: binary.BigEndian.AppendUint32(nil, uint32(n))}, err
	case opPull:
		q, err := parsePull(h, req.Group, req.Body)
		if err != nil {
			return Reply{}, err
		}
		r, err := s.pull(ctx, h.store, st, q)
		if err != nil {
			return Reply{}, err
		}
		return r.reply(), nil
	case opPullShard:
		q, err := parsePullShard(h, req.Group, req.Body)
		if err != nil {
			return Reply{}, err
		}
		r, err := s.pullShard(ctx, h.store, st, q)
		if err != nil {
			return Reply{}, err
		}
		return r.reply(), nil
	}
	return Reply{}, cluster.ENOTSUP
}

// rangeHead returns the head of a get's reply: the offset of its data and the blob's length.
func rangeHead(off, length uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(make([]byte, 0, 8), off), length)
}

// put stores a blob and returns the store's new usage.
func (s *Server) put(ctx context.Context, st Store, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, upkeep bool, data ...[]byte) (segment.Usage, error) {
	if s.refuses(key.Group) {
		return segment.Usage{}, cluster.ESTALE
	}
	if err := s.admit(st, upkeep); err != nil {
		return segment.Usage{}, err
	}
	if err := st.Put(ctx, key, meta, sums, data...); err != nil {
		return segment.Usage{}, err
	}
	return st.Usage(), nil
}

// errnoOf returns the Errno that err wraps. Otherwise it returns EAGAIN for a timeout or
// cancellation, and EINTERNAL for any other error.
func errnoOf(err error) cluster.Errno {
	if e, ok := errors.AsType[cluster.Errno](err); ok {
		return e
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return cluster.EAGAIN
	}
	return cluster.EINTERNAL
}
