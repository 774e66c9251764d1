package segment

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/background"
)

// The fields and methods of a Store name only the interfaces of this file, and no type of Pebble's.
// Otherwise each package that can reach a Store would compile Pebble's generic types again. A method
// whose name is capitalized is Pebble's own.

// An indexView reads the index or a snapshot of the index.
type indexView interface {
	newIter(lower, upper []byte) (indexIterator, error)
	Close() error
}

// An indexDB is the open Pebble store of an index.
type indexDB interface {
	indexView
	Get(key []byte) ([]byte, io.Closer, error)
	newSnapshot() indexView
	newBatch() indexBatch
	AsyncFlush() (<-chan struct{}, error)
}

// An indexIterator visits keys in ascending order. Close returns the error that has ended it.
type indexIterator interface {
	First() bool
	Next() bool
	Key() []byte
	Value() []byte
	Close() error
}

// An indexBatch collects changes, and commits them atomically and without a sync. It encodes the
// entries itself, because a slice that is passed to an interface's method escapes to the heap.
type indexBatch interface {
	setBlob(r *record) error
	deleteBlob(key cluster.BlobKey) error
	// The kind of a span is keyHole or keyTomb.
	setSpan(kind byte, s span) error
	deleteSpan(kind byte, s span) error
	setSealed(seg uint32, end int64) error
	deleteSealed(seg uint32) error
	setPosition(p position) error
	setSummary(page uint32, value []byte) error
	deleteSummary(page uint32) error
	commit() error
	Count() uint32
	Close() error
}

// A flushWatch is a background.Watch without the method that names Pebble's database.
type flushWatch interface {
	vfs.FS
	FlushWith(asyncFlush func() (<-chan struct{}, error)) error
	Failed(err error)
	Tell() bool
	DelayRetry()
}

// openIndexDB opens or creates the index's database, which passes the result of each flush to flushEnded.
func (s *Store) openIndexDB(flushEnded func(error)) (indexDB, error) {
	o := &pebble.Options{
		FS:                          s.indexing.flushWatch,
		CacheSize:                   s.opts.IndexCache,
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatNewest,
		MemTableSize:                16 << 20,
		MemTableStopWritesThreshold: neverStall,
		L0StopWritesThreshold:       neverStall,
		MaxOpenFiles:                256,
		Logger:                      pebbleLog{s.log},
		DisableAutomaticCompactions: s.mode == readOnly,
		EventListener: &pebble.EventListener{
			BackgroundError: s.indexFailed,
			DataCorruption: func(i pebble.DataCorruptionInfo) {
				s.indexCorrupt(i.Details)
				s.indexing.DelayRetry() // a compaction that meets the damage at once creates no file
			},
			FlushEnd: func(i pebble.FlushInfo) { flushEnded(i.Err) },
		},
	}
	for i := range o.Levels {
		// Every put looks up a key that does not exist.
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	o.Experimental.CompactionScheduler = background.NewScheduler()
	db, err := pebble.Open(s.indexDir(), o)
	if err != nil {
		return nil, err
	}
	return pebbleDB{db}, nil
}

type pebbleDB struct{ *pebble.DB }

func (db pebbleDB) newSnapshot() indexView { return pebbleSnapshot{db.NewSnapshot()} }
func (db pebbleDB) newBatch() indexBatch   { return pebbleBatch{db.NewBatch()} }

func (db pebbleDB) newIter(lower, upper []byte) (indexIterator, error) {
	return db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
}

type pebbleSnapshot struct{ *pebble.Snapshot }

func (s pebbleSnapshot) newIter(lower, upper []byte) (indexIterator, error) {
	return s.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
}

type pebbleBatch struct{ *pebble.Batch }

func (b pebbleBatch) setBlob(r *record) error {
	k, v := blobKey(r.info.Key), blobValue(r)
	return b.Set(k[:], v[:], nil)
}

func (b pebbleBatch) deleteBlob(key cluster.BlobKey) error {
	k := blobKey(key)
	return b.Delete(k[:], nil)
}

func (b pebbleBatch) setSpan(kind byte, s span) error {
	k, v := placeKey(kind, s.seg, s.off), lenValue(s.n)
	return b.Set(k[:], v[:], nil)
}

func (b pebbleBatch) deleteSpan(kind byte, s span) error {
	k := placeKey(kind, s.seg, s.off)
	return b.Delete(k[:], nil)
}

func (b pebbleBatch) setSealed(seg uint32, end int64) error {
	k, v := sealedKey(seg), lenValue(end)
	return b.Set(k[:], v[:], nil)
}

func (b pebbleBatch) deleteSealed(seg uint32) error {
	k := sealedKey(seg)
	return b.Delete(k[:], nil)
}

func (b pebbleBatch) setPosition(p position) error {
	v := p.value()
	return b.Set([]byte{keyPosition}, v[:], nil)
}

func (b pebbleBatch) setSummary(page uint32, value []byte) error {
	return b.Set(summaryKey(page), value, nil)
}

func (b pebbleBatch) deleteSummary(page uint32) error { return b.Delete(summaryKey(page), nil) }

func (b pebbleBatch) commit() error { return b.Commit(pebble.NoSync) }

// pebbleLog logs Pebble's errors. Pebble calls Fatalf when it cannot continue. It never sees the errors
// of the disk that would cause that (detach.go), so the cause is a bug, and Fatalf panics.
type pebbleLog struct{ log *slog.Logger }

func (l pebbleLog) Infof(string, ...any) {}
func (l pebbleLog) Errorf(f string, args ...any) {
	l.log.Error("index", "err", fmt.Sprintf(f, args...))
}

func (l pebbleLog) Fatalf(f string, args ...any) {
	l.log.Error("index", "err", fmt.Sprintf(f, args...))
	panic(fmt.Sprintf("segment: index: "+f, args...))
}
