package disklog

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/hawserfs/hawser/internal/fsync"
)

// BoltName is the file in a log directory that holds a Bolt log.
const BoltName = "raft.db"

// A Bolt is a log in raft-boltdb, with two syncs per append.
type Bolt struct {
	store *raftboltdb.BoltStore
	// failed is the first index of a failed append, or 0. Its entries may be in the
	// store; they are hidden until the next change removes them.
	failed atomic.Uint64
	size   atomic.Int64 // see Size

	mu   sync.Mutex
	file boltFile
}

// OpenBolt opens or creates the Bolt log in the log directory dir. It returns
// ErrCorrupt if the file's tree is damaged.
func OpenBolt(dir string) (*Bolt, error) {
	b := &Bolt{file: boltFile{path: filepath.Join(dir, BoltName)}}
	if _, err := os.Stat(b.file.path); errors.Is(err, os.ErrNotExist) {
		if err := createBolt(b.file.path); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(fsync.Dir(dir), b.file.checkHeaders(dir)); err != nil {
		return nil, err
	}
	b.file.unsynced = true // the previous process may have ended during a commit
	err := b.file.update(func() (err error) {
		if err = verifyBolt(b.file.path); err == nil {
			b.store, err = openBoltStore(b.file.path)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	b.measure()
	return b, nil
}

// Size estimates the bytes that are in use. The file never shrinks, but its free pages are
// reused. Size does not block.
func (b *Bolt) Size() int64 { return b.size.Load() }

func (b *Bolt) measure() {
	if info, err := os.Stat(b.file.path); err == nil {
		b.size.Store(max(info.Size()-int64(b.store.Stats().FreeAlloc), 0))
	}
}

func openBoltStore(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		BoltOptions:             &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: time.Second},
		MsgpackUseNewTimeFormat: true,
	})
}

// createBolt creates the file atomically: bbolt cannot open a half-written one.
func createBolt(path string) error {
	tmp := path + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	store, err := openBoltStore(tmp)
	if err != nil {
		return err
	}
	if err := store.Close(); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// verifyBolt checks the tree of a file. Opening it for writing checks the same,
// but panics on another goroutine.
func verifyBolt(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, bucket *bbolt.Bucket) error {
			previous := ""
			return bucket.ForEach(func(key, _ []byte) error {
				if string(key) <= previous || bucket.Get(key) == nil {
					return fmt.Errorf("%w: keys out of order in %s", ErrCorrupt, path)
				}
				previous = string(key)
				return nil
			})
		})
	})
}

func (b *Bolt) hidden(index uint64) bool {
	failed := b.failed.Load()
	return failed > 0 && index >= failed
}

// FirstIndex returns the index of the first entry, or 0 for an empty log.
func (b *Bolt) FirstIndex() (uint64, error) {
	first, err := b.store.FirstIndex()
	if b.hidden(first) {
		first = 0
	}
	return first, err
}

// LastIndex returns the index of the last entry, or 0 for an empty log.
func (b *Bolt) LastIndex() (uint64, error) {
	failed := b.failed.Load()
	if failed == 0 {
		return b.store.LastIndex()
	}
	if first, err := b.FirstIndex(); first == 0 {
		return 0, err
	}
	return failed - 1, nil
}

// GetLog reads an entry. The store has no checksums of its own.
func (b *Bolt) GetLog(index uint64, l *raft.Log) error {
	if b.hidden(index) {
		return raft.ErrLogNotFound
	}
	return b.file.guard(func() error {
		*l = raft.Log{}
		err := b.store.GetLog(index, l)
		if err == nil && (l.Index != index || l.Term == 0) {
			err = errors.New("wrong index or term")
		}
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return fmt.Errorf("%w: entry %d in %s: %w", ErrCorrupt, index, b.file.path, err)
		}
		return err
	})
}

// update runs fn after removing the entries of a failed append.
func (b *Bolt) update(fn func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.measure()
	return b.file.update(func() error {
		if failed := b.failed.Load(); failed > 0 {
			if err := b.store.DeleteRange(failed, math.MaxUint64); err != nil {
				return err
			}
			b.failed.Store(0)
		}
		return fn()
	})
}

// StoreLog appends an entry.
func (b *Bolt) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries, which must continue the log unless it is empty.
func (b *Bolt) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	return b.update(func() error {
		last, err := b.store.LastIndex()
		if err := errors.Join(err, checkConsecutive(last, logs)); err != nil {
			return err
		}
		if err = b.store.StoreLogs(logs); err != nil {
			b.failed.Store(logs[0].Index)
		}
		return err
	})
}

// DeleteRange removes the entries low to high.
func (b *Bolt) DeleteRange(low, high uint64) error {
	return b.update(func() error { return b.store.DeleteRange(low, high) })
}

// Set durably stores a value.
func (b *Bolt) Set(key, value []byte) error {
	return b.update(func() error { return b.store.Set(key, value) })
}

// SetUint64 durably stores a number.
func (b *Bolt) SetUint64(key []byte, value uint64) error {
	return b.update(func() error { return b.store.SetUint64(key, value) })
}

// Get returns a stored value, or nil if there is none.
func (b *Bolt) Get(key []byte) ([]byte, error) { return b.value(key, b.store.Get) }

// GetUint64 returns a stored number, or 0 if there is none.
func (b *Bolt) GetUint64(key []byte) (uint64, error) { return b.value(key, b.store.GetUint64) }

func (b *Bolt) value[T []byte | uint64](key []byte, get func([]byte) (T, error)) (value T, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	err = b.file.view(func() (err error) {
		if value, err = get(key); errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return nil
		}
		return err
	})
	return value, err
}

// Close closes the log.
func (b *Bolt) Close() error { return b.store.Close() }
