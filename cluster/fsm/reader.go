package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster/fsm/internal/rangetree"
	"github.com/hawserfs/hawser/internal/mutation"
)

// reader reads the machine's current state.
type reader Machine

// Get implements Reader.
func (r *reader) Get(dst, key []byte) (value []byte, ok bool) {
	mutation.ReadRecords(1)
	if s := r.current.Load(); s != nil {
		if value, found, hit := s.cache.lookup(dst, key); hit {
			return value, found
		}
	}
	s := (*Machine)(r).acquire()
	if s == nil {
		return dst, false
	}
	defer s.release()
	return s.cache.load(s.db, dst, key)
}

// Ascend implements Reader.
func (r *reader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	r.scan(lower, upper, scanKind{}, fn)
}

func (r *reader) scan(lower, upper []byte, kind scanKind, fn func(key, value []byte) bool) {
	s := (*Machine)(r).acquire()
	if s == nil {
		return
	}
	defer s.release()
	if tree, ok := s.cache.residents.find(s.db, lower, upper); ok {
		tree.Ascend(kind.query(lower, upper), func(r *rangetree.Record) bool {
			mutation.ReadRecords(1)
			return fn(r.Key, r.Value)
		})
		return
	}
	var cost scanCost
	if cached := s.cache.covering(s.db, lower, upper); cached != nil {
		cost = cached.ascend(lower, upper, fn)
	} else {
		cost = dbAscend(s.db, lower, upper, fn)
		mutation.ReadRecords(cost.steps)
	}
	s.cache.residents.charge(s.db, lower, upper, kind.wasted(cost))
}

// A Snapshot is a consistent view of the state at one index. It is safe for concurrent use, and
// must be closed.
type Snapshot struct {
	s    *state
	snap dbView

	// See scan.go.
	flushed    <-chan struct{} // is closed once the tables have the snapshot's state; may be nil
	checkpoint string          // the directory of snap, if that is a checkpoint
}

// Snapshot returns a view of the current state, which contains only whole commands. It returns
// nil after Close.
func (m *Machine) Snapshot() *Snapshot {
	s := m.acquire()
	if s == nil {
		return nil
	}
	return &Snapshot{s: s, snap: s.db.newSnapshot()}
}

// Index returns the index of the last command in the snapshot.
func (s *Snapshot) Index() uint64 {
	v, ok := s.Get(nil, keyApplied)
	if !ok || len(v) != 16 {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// Get implements Reader.
func (s *Snapshot) Get(dst, key []byte) (value []byte, ok bool) {
	mutation.ReadRecords(1)
	return dbGet(s.snap, dst, key)
}

// Ascend implements Reader.
func (s *Snapshot) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	cost := dbAscend(s.snap, lower, upper, fn)
	mutation.ReadRecords(cost.steps)
}

// Close releases the snapshot.
func (s *Snapshot) Close() error {
	err := s.snap.Close()
	if s.checkpoint != "" {
		err = errors.Join(err, s.s.m.opts.FS.RemoveAll(s.checkpoint))
	}
	s.s.release()
	return err
}

// dbReader reads a database that the caller keeps open.
type dbReader struct{ db dbView }

// Get implements Reader.
func (r dbReader) Get(dst, key []byte) (value []byte, ok bool) { return dbGet(r.db, dst, key) }

// Ascend implements Reader.
func (r dbReader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	dbAscend(r.db, lower, upper, fn)
}

func dbGet(db dbView, dst, key []byte) (value []byte, ok bool) {
	v, closer, err := db.Get(key)
	if err != nil {
		if errors.Is(err, pebble.ErrNotFound) {
			return dst, false
		}
		panic(fatalError{err})
	}
	dst = append(dst, v...)
	if err := closer.Close(); err != nil {
		panic(fatalError{err})
	}
	return dst, true
}

func dbAscend(db dbView, lower, upper []byte, fn func(key, value []byte) bool) (cost scanCost) {
	if upper != nil && bytes.Compare(lower, upper) >= 0 {
		return cost
	}
	it, err := db.newIter(lower, upper)
	if err != nil {
		panic(fatalError{err})
	}
	defer func() {
		if err := it.Close(); err != nil {
			panic(fatalError{err})
		}
	}()
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err != nil {
			panic(fatalError{err})
		}
		cost.records++
		if !fn(it.Key(), v) {
			break
		}
	}
	cost.steps = it.steps()
	return cost
}

// StateHash digests all keys and values that r has. Replicas that applied the
// same log up to the same index have the same hash.
func StateHash(r Reader) [sha256.Size]byte {
	h := sha256.New()
	var head []byte
	r.Ascend([]byte{metaPrefix}, nil, func(key, value []byte) bool {
		head = binary.AppendUvarint(head[:0], uint64(len(key)))
		head = binary.AppendUvarint(head, uint64(len(value)))
		h.Write(head)
		h.Write(key)
		h.Write(value)
		return true
	})
	return [sha256.Size]byte(h.Sum(nil))
}
