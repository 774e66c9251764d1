package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
	"github.com/hawserfs/hawser/internal/fsync"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errLogCorrupt is the error for reading a corrupt log entry.
var errLogCorrupt = disklog.ErrCorrupt

// seal returns a copy of cmd and its checksum, which is stored in the entry's Extensions. Raft
// may retain both indefinitely.
func seal(cmd []byte) (data, sum []byte) {
	b := make([]byte, len(cmd), len(cmd)+4)
	copy(b, cmd)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(cmd, castagnoli))
	return b[:len(cmd):len(cmd)], b[len(cmd):]
}

// checkSeal verifies a command's checksum.
func checkSeal(l *raft.Log) error {
	if l.Type != raft.LogCommand {
		return nil
	}
	if len(l.Extensions) != 4 || binary.BigEndian.Uint32(l.Extensions) != crc32.Checksum(l.Data, castagnoli) {
		return fmt.Errorf("%w: checksum mismatch in entry %d", errLogCorrupt, l.Index)
	}
	return nil
}

func checkSeals(logs []*raft.Log) error {
	for _, l := range logs {
		if err := checkSeal(l); err != nil {
			return err
		}
	}
	return nil
}

// A diskLog stores entries, term and vote; see package disklog.
type diskLog interface {
	raft.LogStore
	raft.StableStore
	io.Closer
	Size() int64 // bytes on disk; it does not block
}

// lockDir locks dir against other processes. Closing the file releases the lock.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "LOCK"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%s is in use by another process: stop that process first: %w", dir, err)
	}
	return f, nil
}

// openDiskLog opens the log in dir.
func openDiskLog(kind LogStore, dir string, segmentSize int) (diskLog, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	walDir, boltFile := filepath.Join(dir, disklog.WALDir), filepath.Join(dir, disklog.BoltName)
	other := boltFile
	if kind == LogBoltDB {
		other = walDir
	}
	if _, err := os.Stat(other); err == nil {
		return nil, fmt.Errorf("%s holds a different type of Raft log: restore the previous raft.log setting, or remove the node from the cluster, move its node.data aside but keep its data disks in place, and join it again", other)
	}
	// The directories of the log and of the group may both be new.
	group := filepath.Dir(dir)
	if err := errors.Join(fsync.Dir(group), fsync.Dir(filepath.Dir(group))); err != nil {
		return nil, err
	}
	var disk diskLog
	var err error
	if kind == LogBoltDB {
		disk, err = disklog.OpenBolt(dir)
	} else {
		disk, err = disklog.OpenWAL(dir, segmentSize)
	}
	if errors.Is(err, errLogCorrupt) {
		err = cluster.ECORRUPT.Errorf("%w", err)
	}
	if err != nil {
		return nil, err
	}
	return disk, nil
}

// Bounds of the cache of recent entries.
const (
	cacheEntries = 4096
	cacheBytes   = 16 << 20
)

// A logStore is the log that Raft uses. To a disk log it adds checksums, a cache of the newest
// entries (each is read once for every follower), and a guard against removing entries that the
// state machine has not made durable.
type logStore struct {
	diskLog
	tail    *tailLog      // the same as diskLog while the member runs
	durable atomic.Uint64 // the state machine's durable index
	first   atomic.Uint64 // first index of the log; 0 if it is empty

	monitor    *monitoredLog // the layer between the tail and the disk
	pins       retention
	appending  func(last uint64) // runs before each append; may be nil
	received   func([]*raft.Log) // sees entries before StoreLogs returns; may be nil
	prefetcher prefetcher        // may be nil
	throttle   func()            // may delay an append of commands; may be nil
	unreadable atomic.Bool       // an entry after the durable index could not be read
	retry      retrier
	replacing  atomic.Bool // Raft removed conflicting entries and appends their replacements next

	mu    sync.RWMutex
	ring  [cacheEntries]*raft.Log // by index modulo cacheEntries
	low   uint64                  // no entry below it is cached
	high  uint64                  // no entry above it is cached
	bytes int
}

// newLogStore wraps a disk log in a monitor and an in-memory tail.
func newLogStore(disk diskLog) (*logStore, error) {
	monitor := &monitoredLog{diskLog: disk}
	tail, err := newTailLog(monitor)
	if err != nil {
		return nil, err
	}
	return &logStore{diskLog: tail, tail: tail, monitor: monitor}, nil
}

// IsMonotonic tells Raft that the log has no gaps, so that it removes all older entries after
// installing a snapshot. Otherwise it would keep them, including uncommitted entries of old
// terms, and a later leader would replicate those.
func (s *logStore) IsMonotonic() bool { return true }

// GetLog reads an entry. An unreadable one that the state machine has made durable
// counts as compacted, so that Raft sends a snapshot in its place.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	err := s.read(index, l)
	switch {
	case err == nil || errors.Is(err, raft.ErrLogNotFound):
	case index <= s.durable.Load():
		return raft.ErrLogNotFound
	default:
		s.unreadable.Store(true)
	}
	return err
}

// raiseDurable records that the state machine is durable up to index.
func (s *logStore) raiseDurable(index uint64) {
	for old := s.durable.Load(); old < index && !s.durable.CompareAndSwap(old, index); {
		old = s.durable.Load()
	}
}

// read reads and verifies an entry.
func (s *logStore) read(index uint64, l *raft.Log) error {
	if index < s.first.Load() {
		return raft.ErrLogNotFound
	}
	s.mu.RLock()
	cached := s.ring[index%cacheEntries]
	s.mu.RUnlock()
	if cached != nil && cached.Index == index {
		*l = *cached
		return nil
	}
	if err := s.diskLog.GetLog(index, l); err != nil {
		return err
	}
	if l.Index != index {
		return fmt.Errorf("%w: the entry at index %d is labeled %d", errLogCorrupt, index, l.Index)
	}
	return checkSeal(l)
}

// StoreLog appends an entry.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if err := checkSeals(logs); err != nil {
		return err
	}
	if len(logs) == 0 {
		return nil
	}
	if logs[0].Type == logPlaceholder {
		s.replacing.Store(false)
		return nil
	}
	if s.throttle != nil && logs[0].Type == raft.LogCommand {
		s.throttle()
	}
	if s.appending != nil {
		s.appending(logs[len(logs)-1].Index)
	}
	s.prefetch(logs)
	if err := s.append(logs); err != nil {
		return err
	}
	if s.received != nil {
		s.received(logs)
	}
	s.mu.Lock()
	s.first.CompareAndSwap(0, logs[0].Index)
	for _, l := range logs {
		s.cache(l)
		s.pins.appended.Add(int64(entryBytes(l)))
	}
	s.mu.Unlock()
	return nil
}

// append writes entries, and compensates for the failures that Raft does not handle (see
// retry.go).
func (s *logStore) append(logs []*raft.Log) error {
	if s.retry.stopped.Load() {
		return errTailClosed
	}
	write := func() error {
		if logs[0].Index == s.durable.Load()+1 {
			// Raft ignores a failure to remove the log after installing a snapshot.
			if err := s.dropObsolete(); err != nil {
				return err
			}
		}
		return s.diskLog.StoreLogs(logs)
	}
	if s.replacing.Swap(false) || isMembershipChange(logs) {
		return s.retry.do(write)
	}
	return write()
}

// dropObsolete removes a log that ends before the durable index.
func (s *logStore) dropObsolete() error {
	last, err := s.LastIndex()
	if err != nil || last == 0 || last >= s.durable.Load() {
		return err
	}
	return s.cut(s.first.Load(), last)
}

func entryBytes(l *raft.Log) int { return len(l.Data) + 256 }

// cache adds an entry to the cache and evicts the oldest ones beyond its bounds.
func (s *logStore) cache(l *raft.Log) {
	slot := &s.ring[l.Index%cacheEntries]
	if *slot != nil {
		s.bytes -= entryBytes(*slot)
	}
	*slot = l
	s.bytes += entryBytes(l)
	if s.low == 0 || l.Index < s.low {
		s.low = l.Index
	}
	s.high = l.Index
	s.low = max(s.low, l.Index-min(l.Index, cacheEntries-1))
	for s.bytes > cacheBytes && s.low < s.high {
		s.forget(s.low)
		s.low++
	}
}

func (s *logStore) forget(index uint64) {
	slot := &s.ring[index%cacheEntries]
	if *slot != nil && (*slot).Index == index {
		s.bytes -= entryBytes(*slot)
		*slot = nil
	}
}

// DeleteRange removes a prefix or a suffix of the log. It limits a prefix to what is removable,
// even if Raft asks for more.
func (s *logStore) DeleteRange(low, high uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	switch durable := s.durable.Load(); {
	case low > durable && high >= last: // a conflict with the leader's log
		s.replacing.Store(true)
		return s.retry.do(func() error { return s.cut(low, high) })
	case low > first:
		return fmt.Errorf("bug: Raft removes log entries from %d on, but those up to %d are applied", low, durable)
	case last < durable:
		return s.dropObsolete()
	default:
		return s.cut(low, s.removable(high))
	}
}

// removable returns how far a compaction that wants to reach index high may go. The entry
// at the durable index stays, so that a member which has applied as much can continue from
// the log. So do the entries that a snapshot has pinned.
func (s *logStore) removable(high uint64) uint64 {
	return s.pins.limit(min(high, max(s.durable.Load(), 1)-1))
}

// cut deletes entries and updates the log's first index.
func (s *logStore) cut(low, high uint64) error {
	if low > high {
		return nil
	}
	s.mu.Lock()
	for i := max(low, s.low); s.low > 0 && i <= min(high, s.high); i++ {
		s.forget(i)
	}
	s.mu.Unlock()
	if err := s.diskLog.DeleteRange(low, high); err != nil {
		return err
	}
	s.mu.Lock() // orders this against an append to an empty log
	defer s.mu.Unlock()
	first, err := s.FirstIndex()
	if err == nil {
		s.first.Store(first)
	}
	return err
}

// checkStart refuses a log that does not continue from the state machine's applied index. It
// removes a log that ends before that index, which a crash just after the installation of a
// snapshot leaves behind.
func (s *logStore) checkStart(applied uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	term, err := s.GetUint64([]byte(termKey))
	if err != nil {
		return err
	}
	if applied > 0 && term == 0 {
		return cluster.ECORRUPT.Errorf("the state machine is at index %d but the Raft log is empty: it was lost", applied)
	}
	if first > applied+1 {
		return cluster.ECORRUPT.Errorf("the Raft log begins at index %d but the state machine is at %d: part of its state was lost", first, applied)
	}
	s.durable.Store(applied)
	s.first.Store(first)
	return s.dropObsolete()
}
