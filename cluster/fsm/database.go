package fsm

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster/background"
)

// Go compiles a generic type again in each package that can reach it through a field or a method,
// even an unexported one. Pebble has megabytes of such types, and most of the server reaches Machine
// and Tx. Their fields and methods therefore name only the interfaces of this file, which `make lint`
// checks. A method whose name is capitalized is Pebble's own.
//
// Each wrapper is a single pointer, so storing it in an interface allocates nothing. No method takes a
// callback or a destination buffer, because the arguments of an interface's method escape to the heap.

// A dbView reads a database or a snapshot of a database.
type dbView interface {
	Get(key []byte) ([]byte, io.Closer, error)
	newIter(lower, upper []byte) (dbIterator, error)
	Close() error
}

// A database is an open Pebble store.
type database interface {
	dbView
	newSnapshot() dbView
	newBatch(bytes int) dbBatch
	AsyncFlush() (<-chan struct{}, error)
	checkpoint(dir string) error
	Compact(ctx context.Context, start, end []byte, parallelize bool) error
	EstimateDiskUsage(start, end []byte) (uint64, error)
	tableBytes() int64
	// lowestTables describes the tables of the lowest level that has any.
	lowestTables() ([]tableKeys, error)
}

// tableKeys holds the first and the last key of a table.
type tableKeys struct{ first, last []byte }

// A dbIterator visits keys in ascending order.
type dbIterator interface {
	SetBounds(lower, upper []byte)
	First() bool
	Next() bool
	Key() []byte
	ValueAndErr() ([]byte, error)
	Error() error
	Close() error
	// steps counts the keys that the iterator has passed, including deleted and overwritten keys.
	steps() int
}

// A dbBatch collects changes, and commits them atomically and without a sync.
type dbBatch interface {
	set(key, value []byte) error
	delete(key []byte) error
	commit() error
	Close() error
}

// A blockCache holds the blocks of the databases that were opened with it.
type blockCache interface {
	// open opens the database of a state, or creates the database if fresh is set.
	open(s *state, fresh bool) (database, error)
	Reserve(bytes int) (release func())
	Size() int64
	Unref()
}

// A flushWatch is a background.Watch without the method that names Pebble's database.
type flushWatch interface {
	vfs.FS
	FlushWith(asyncFlush func() (<-chan struct{}, error)) error
	Failed(err error)
	Err() error
	Tell() bool
	DelayRetry()
}

type pebbleCache struct{ *pebble.Cache }

func newBlockCache(bytes int64) blockCache { return pebbleCache{pebble.NewCache(bytes)} }

func (c pebbleCache) open(s *state, fresh bool) (database, error) {
	m, path := s.m, s.path
	logger := pebbleLogger{m.log.With("dir", path)}
	listener := pebble.EventListener{
		BackgroundError: s.failed,
		// Pebble's default panics, also in its own goroutines.
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			s.corrupt(i.Details)
			s.flushing.DelayRetry() // a compaction that meets the damage at once creates no file
		},
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			m.log.Warn("state database writes stalled", "dir", path, "reason", i.Reason)
		},
		WriteStallEnd: func() { m.log.Info("state database writes resumed", "dir", path) },
	}
	o := &pebble.Options{
		FS:           s.rereading(s.flushing),
		Cache:        c.Cache,
		DisableWAL:   true, // the Raft log is the write-ahead log
		Logger:       logger,
		MaxOpenFiles: 1000,

		ErrorIfExists:               fresh,
		ErrorIfNotExists:            !fresh,
		FormatMajorVersion:          pebble.FormatTableFormatV6,
		MemTableSize:                m.opts.MemTableBytes,
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       2,
		L0StopWritesThreshold:       1000,
		LBaseMaxBytes:               64 << 20,
		CompactionConcurrencyRange:  func() (int, int) { return 1, max(1, min(3, runtime.GOMAXPROCS(0)/2)) },
		EventListener:               &listener,
	}
	if !m.opts.Urgent {
		o.LoadBlockSema = m.opts.Cache.loads
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	o.Experimental.CompactionScheduler = background.NewScheduler()
	o.EnsureDefaults()
	return openPebble(path, o)
}

// openCheckpoint opens a checkpoint for reading, with a block cache of its own. A read that finds
// corruption calls onCorrupt, and also returns the error.
func (m *Machine) openCheckpoint(fs vfs.FS, dir string, onCorrupt func(error)) (dbView, error) {
	db, err := openPebble(dir, &pebble.Options{
		FS: fs, ReadOnly: true, ErrorIfNotExists: true, DisableWAL: true, CacheSize: scanCacheBytes,
		Logger: pebbleLogger{m.log}, FormatMajorVersion: pebble.FormatTableFormatV6, MaxOpenFiles: 100,
		EventListener: &pebble.EventListener{DataCorruption: func(i pebble.DataCorruptionInfo) { onCorrupt(i.Details) }},
	})
	if err != nil {
		return nil, fmt.Errorf("fsm: open checkpoint %s: %w", dir, err)
	}
	return db, nil
}

type pebbleDB struct{ *pebble.DB }

func openPebble(dir string, o *pebble.Options) (database, error) {
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return pebbleDB{db}, nil
}

func (db pebbleDB) newSnapshot() dbView         { return pebbleSnapshot{db.NewSnapshot()} }
func (db pebbleDB) newBatch(bytes int) dbBatch  { return pebbleBatch{db.NewBatchWithSize(bytes)} }
func (db pebbleDB) checkpoint(dir string) error { return db.Checkpoint(dir) }
func (db pebbleDB) tableBytes() int64           { return db.Metrics().Total().TablesSize }

func (db pebbleDB) newIter(lower, upper []byte) (dbIterator, error) {
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	return pebbleIterator{it}, err
}

func (db pebbleDB) lowestTables() ([]tableKeys, error) {
	levels, err := db.SSTables()
	if err != nil {
		return nil, err
	}
	var keys []tableKeys
	for _, tables := range slices.Backward(levels) {
		for _, table := range tables {
			keys = append(keys, tableKeys{first: table.Smallest.UserKey, last: table.Largest.UserKey})
		}
		if len(keys) > 0 {
			break
		}
	}
	return keys, nil
}

type pebbleSnapshot struct{ *pebble.Snapshot }

func (s pebbleSnapshot) newIter(lower, upper []byte) (dbIterator, error) {
	it, err := s.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	return pebbleIterator{it}, err
}

type pebbleIterator struct{ *pebble.Iterator }

func (it pebbleIterator) steps() int { return it.Stats().ForwardStepCount[pebble.InternalIterCall] }

type pebbleBatch struct{ *pebble.Batch }

func (b pebbleBatch) set(key, value []byte) error { return b.Set(key, value, nil) }
func (b pebbleBatch) delete(key []byte) error     { return b.Delete(key, nil) }
func (b pebbleBatch) commit() error               { return b.Commit(pebble.NoSync) }

// pebbleLogger forwards Pebble's log messages to slog.
type pebbleLogger struct{ l *slog.Logger }

func (p pebbleLogger) Infof(format string, args ...any) {
	p.l.Debug("pebble", "text", fmt.Sprintf(format, args...))
}

func (p pebbleLogger) Errorf(format string, args ...any) {
	p.l.Error("pebble", "text", fmt.Sprintf(format, args...))
}

func (p pebbleLogger) Fatalf(format string, args ...any) {
	panic(fatalError{fmt.Errorf(format, args...)})
}
