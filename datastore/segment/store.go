package segment

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/background"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Store holds the blobs of one disk. It is safe for concurrent use.
type Store struct {
	dir      string
	fs       *pinnedFS
	opts     Options
	log      *slog.Logger
	super    super
	cluster  atomic.Pointer[string] // super.clusterID, for readers without a lock
	lock     io.Closer              // nil if the disk has refused it
	idx      *index
	indexing indexing
	segSize  int64
	spare    int64 // bytes at each segment's end that only tombstones may take

	ops    sync.RWMutex // held for reading by each operation, for writing by Close
	closed bool

	health atomic.Pointer[health]

	reopenRequests  chan chan error // see Reopen
	holdDown        holdDown
	retirementSaved bool     // owned by the maintenance goroutine
	mode            loadMode // of the last load

	readQueue *ioqueue.Queue // see readqueue.go
	diskClass atomic.Uint32  // a cluster.DiskClass

	reads, writes activity
	speed         slow.Disk
	detached      sync.WaitGroup // writes, which may outlast their callers
	probing       chan struct{}  // holds a token for each probe in flight
	released      chan struct{}  // closed when Close has finished

	measuring atomic.Bool           // see RecentUsage
	measured  atomic.Pointer[Usage] // the result of the last measurement
	slack     atomic.Uint64         // Room.Slack of the last measurement

	rebuilds int // completed since Open

	files *fileCache // segments that are open for reading
	heads headCache

	staging staging

	inflightMu sync.Mutex
	inflight   map[cluster.BlobKey]*entry // puts that are not in the index yet

	mu         sync.Mutex // guards the following fields
	segs       map[uint32]*seg
	segBytes   int64           // the sum of their footprints
	sparse     map[uint32]*seg // the full segments that have few blobs left, or none
	unstamped  map[uint32]bool // the segments that were written after their stamps were taken
	tails      []*seg          // the segments that have become full, and still have their unused ends
	active     *seg
	next       *seg     // the prepared successor of active
	free       []string // names of the files that are ready for reuse
	lastNo     uint32
	seq        uint64
	queue      []*entry        // uncommitted records, in log order
	moves      map[*entry]bool // in flight; see compact.go
	deletions  map[*entry]bool // in flight
	committing bool
	batchSeg   uint32     // segment of the first record being committed, or 0
	drained    *sync.Cond // uses mu; signalled when a batch is committed

	pos position // the position that the index covers; owned by the committer

	syncs                 meter.Histogram // durations of log syncs
	ioLog                 optrace.IOLog
	written, read, badGet atomic.Uint64 // see Counters

	blobs, used atomic.Uint64
	dead        atomic.Int64 // bytes of holes that are not punched yet
	noHoles     atomic.Bool

	applied    atomic.Uint32 // the segment that the index has reached
	maintainMu sync.Mutex
	makeMu     sync.Mutex // serializes the creation of segments; locked before mu
	flushed    uint32     // value of applied at the last flush; owned by upkeep
	wake       wait.Signal
	stop       chan struct{}
	stopped    sync.WaitGroup

	keySums keySums
}

// A seg is a segment of the log. Store.mu guards its counters. Once the store is loaded, they change
// only through Store.changeSegment.
type seg struct {
	no     uint32
	f      *file // open for writing; nil unless active, next or being replayed
	end    int64 // where the records end
	sealed bool
	live   int64 // bytes of blobs
	dead   int64 // bytes of holes that are not punched yet
	tombs  int64 // bytes of tombstones that are still needed
	holes  int64 // bytes before end that are reclaimed; valid unless sealed
	forced bool  // beyond the store's capacity, for tombstones only

	immovable int64 // the value of live when compaction last gave up

	found    fileState // by the last load
	unlisted bool      // the index may lack some of its blobs; see lost.go
	kept     bool      // the search for those blobs has failed, so it must not be freed
}

func (g *seg) closeFile() {
	if g.f != nil {
		g.f.drop()
		g.f = nil
	}
}

// ErrNoStore reports that a directory holds no store; see Options.MustExist.
var ErrNoStore = errors.New("no data disk found")

// Open opens or creates the store in dir. It replays the end of the log into the index, or the
// whole log if the index is lost or corrupt.
func Open(dir string, opts Options) (_ *Store, err error) {
	opts.FS = cmp.Or(opts.FS, vfs.Default)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	opts.SegmentSize = cmp.Or(opts.SegmentSize, DefaultSegmentSize)
	opts.IndexCache = cmp.Or(opts.IndexCache, DefaultIndexCache)
	opts.Progress = cmp.Or(opts.Progress, new(Progress))
	s := &Store{
		dir: dir, fs: &pinnedFS{FS: opts.FS, dir: dir}, opts: opts, log: opts.Logger.With("store", dir),
		inflight: map[cluster.BlobKey]*entry{},
		staging:  staging{bulk: ioqueue.New(bulkLimit, nil), small: ioqueue.New(readLimit(cluster.SSD), nil)},
		heads:    headCache{limit: opts.IndexCache / 2},
		segs:     map[uint32]*seg{},
		sparse:   map[uint32]*seg{},
		wake:     wait.NewSignal(),
		stop:     make(chan struct{}),
		probing:  make(chan struct{}, 2),
		released: make(chan struct{}),

		unstamped:      map[uint32]bool{},
		moves:          map[*entry]bool{},
		deletions:      map[*entry]bool{},
		reopenRequests: make(chan chan error),
	}
	s.health.Store(&health{state: stateOpening})
	s.readQueue = ioqueue.New(readLimit(cluster.SSD), nil)
	// Close need not wait for reads, which use only files that they hold open.
	s.reads.init("reading", opts.Timeout > 0, func(read func()) { go read() }, s.speed.Read)
	s.writes.init("writing", opts.Timeout > 0, s.detached.Go, s.speed.Wrote)
	s.drained = sync.NewCond(&s.mu)
	s.indexing.flushWatch = background.New(indexFS{detachableFS{s.fs, s}, s})
	s.files = newFileCache(s.fs, s.segmentPath)
	if opts.MustExist {
		names, err := s.fs.List(dir)
		if err != nil && !oserror.IsNotExist(err) {
			return nil, fmt.Errorf("segment: %w", err)
		}
		if !slices.ContainsFunc(names, isStoreFile) {
			return nil, fmt.Errorf("segment: %s: %w", dir, ErrNoStore)
		}
	} else if err := s.fs.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("segment: %w", err)
	}
	mayBeReadable := func(err error) bool { return opts.MustExist && s.recovers() && refusesWrites(err) }
	lockErr := s.takeLock()
	if lockErr != nil && !mayBeReadable(lockErr) {
		return nil, fmt.Errorf("segment: disk %s is not writable, or is in use: %w", dir, lockErr)
	}
	defer func() {
		if err != nil {
			s.release()
		}
	}()
	if err := s.fs.pinDir(); err != nil {
		return nil, fmt.Errorf("segment: %w", err)
	}
	if err := s.openSuper(); err != nil {
		return nil, fmt.Errorf("segment: %w", err)
	}
	s.spare = max(2*Align, min(s.segSize/1024, 256<<10)&^(Align-1))
	if err = lockErr; err == nil {
		err = s.load(readWrite)
	}
	if mayBeReadable(err) {
		err = s.loadToRead(err)
	}
	if err == nil {
		s.transition(onLoaded, nil)
		err = s.loadRetirement()
	}
	if err != nil {
		return nil, fmt.Errorf("segment: disk %s: %w", dir, err)
	}
	s.measured.Store(new(s.Usage()))
	if opts.Timeout > 0 {
		go s.watch()
	}
	if !opts.Manual {
		s.stopped.Add(1)
		go s.maintain()
	}
	return s, nil
}

// takeLock locks the store's directory, in place of any earlier lock.
func (s *Store) takeLock() error {
	_ = s.releaseLock() // the descriptor is closed even after an error
	lock, err := s.fs.Lock(s.fs.PathJoin(s.dir, "LOCK"))
	if err == nil {
		s.lock = lock
	}
	return err
}

func (s *Store) releaseLock() error {
	lock := s.lock
	if lock == nil {
		return nil
	}
	s.lock = nil
	return lock.Close()
}

func (s *Store) openSuper() error {
	sb, ok, err := readSuper(s.fs, s.dir)
	if err != nil {
		return err
	}
	changed := !ok
	if !ok {
		names, err := s.fs.List(s.dir)
		if err != nil {
			return err
		}
		for _, n := range names {
			if _, ok := parseName(n, segPrefix); ok {
				return fmt.Errorf("%s has segments but no superblock: restore the file %q, or use another directory", s.dir, "super")
			}
		}
		if o := s.opts.SegmentSize; !validSegmentSize(o) {
			return fmt.Errorf("segment size %d: must be a multiple of %d, and 32 KiB to 1 TiB", o, Align)
		}
		sb = super{uuid: s.opts.UUID, segmentSize: s.newSegmentSize()}
		if sb.uuid == ([16]byte{}) {
			rand.Read(sb.uuid[:])
		}
	}
	if id := s.opts.ClusterID; id != "" && sb.clusterID != id {
		if sb.clusterID != "" {
			return fmt.Errorf("%s belongs to cluster %q, not %q: use another directory", s.dir, sb.clusterID, id)
		}
		if len(id) > maxClusterIDLen {
			return fmt.Errorf("a cluster's id has at most %d bytes", maxClusterIDLen)
		}
		sb.clusterID, changed = id, true
	}
	if changed {
		if err := writeSuper(s.fs, s.dir, &sb); err != nil {
			return err
		}
	}
	if !ok {
		// The directory may be new too.
		if err := fsync.DirOn(s.fs, s.fs.PathDir(s.dir)); err != nil {
			return err
		}
	}
	s.super, s.segSize = sb, sb.segmentSize
	s.cluster.Store(&sb.clusterID)
	return nil
}

// Dir returns the store's directory.
func (s *Store) Dir() string { return s.dir }

// UUID returns the store's UUID. A store that was wiped has another one.
func (s *Store) UUID() [16]byte { return s.super.uuid }

// ClusterID returns the id of the cluster that the store belongs to, or "". It does not block.
func (s *Store) ClusterID() string { return *s.cluster.Load() }

// SetClusterID records the cluster that the store belongs to, once.
func (s *Store) SetClusterID(id string) error {
	s.maintainMu.Lock()
	defer s.maintainMu.Unlock()
	if s.super.clusterID == id {
		return nil
	}
	if s.super.clusterID != "" || id == "" || len(id) > maxClusterIDLen {
		return fmt.Errorf("segment: disk %s belongs to cluster %q, not %q: %w", s.dir, s.super.clusterID, id, cluster.EINVAL)
	}
	sb := s.super
	sb.clusterID = id
	if err := writeSuper(s.fs, s.dir, &sb); err != nil {
		return fmt.Errorf("segment: %w", err)
	}
	s.super.clusterID = id
	s.cluster.Store(&id)
	return nil
}

var errClosed = fmt.Errorf("segment: disk is closed: %w", cluster.EDISK)

// enter begins an operation; leave ends it.
func (s *Store) enter() error {
	s.ops.RLock()
	if s.closed {
		s.ops.RUnlock()
		return errClosed
	}
	if h := s.health.Load(); !h.state.loaded() {
		s.ops.RUnlock()
		return cmp.Or(h.cause, errRebuilding)
	}
	return nil
}

func (s *Store) leave() { s.ops.RUnlock() }

// Close waits for the operations in flight, flushes the index and closes the store. It returns
// nil for a store that is out of service, because that failure was already reported and nothing
// can be saved.
func (s *Store) Close() error {
	s.ops.Lock()
	if s.closed {
		s.ops.Unlock()
		return nil
	}
	s.closed = true
	s.ops.Unlock()
	defer close(s.released)
	close(s.stop)
	s.stopped.Wait() // first, because the maintenance goroutine starts writes
	s.detached.Wait()
	if s.needsSummary() {
		s.restamp()
	}
	s.awaitProbes()
	s.maintainMu.Lock()
	defer s.maintainMu.Unlock()
	if s.Failed() != nil {
		if err := s.release(); err != nil {
			s.log.Warn("failed to close an out-of-service disk cleanly", "err", err)
		}
		return nil
	}
	var err error
	if s.idx != nil {
		err = s.flushIndex()
	}
	if err == nil && s.needsSummary() {
		if err := s.saveSummary(); err != nil {
			s.log.Warn("failed to save the summary of the segments; the disk will open more slowly", "err", err)
		}
	}
	if outOfSpace(err) || s.indexing.corrupt.Load() {
		err = nil // already logged; the next Open replays more of the log
	}
	return errors.Join(err, s.release())
}

// release closes the segments, the index, the staging memory and the lock file. It deletes a corrupt index.
func (s *Store) release() error {
	defer s.fs.unpin()
	err := s.unload()
	// A failed disk may not be able to write a new index: keep what is readable.
	if s.indexing.corrupt.Load() && s.Failed() == nil {
		err = s.removeIndex()
	}
	return errors.Join(err, s.staging.close(), s.releaseLock())
}

func (s *Store) indexDir() string { return s.fs.PathJoin(s.dir, "idx") }

func (s *Store) segmentPath(no uint32) string { return s.fs.PathJoin(s.dir, fileName(segPrefix, no)) }

// openSegment opens an existing segment for writing. The caller drops it.
func (s *Store) openSegment(no uint32) (*file, error) {
	path := s.segmentPath(no)
	if _, err := s.fs.Stat(path); err != nil { // openFile would create it
		return nil, err
	}
	return openFile(s.fs, path, s.opts.Buffered)
}
