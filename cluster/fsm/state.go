package fsm

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/background"
	"github.com/hawserfs/hawser/internal/fatal"
	"github.com/hawserfs/hawser/internal/mutation"
)

// formatVersion is the newest layout of keys and directories that this program knows, and the
// one that it writes.
const formatVersion = 1

// A machine's directory has one state directory, or two while the state is being replaced. The
// current one has the highest number among those that contain a READY file.
const (
	statePrefix = "state-"
	readyName   = "READY"
)

// A state is an open Pebble store. Each reader holds a reference, so that Restore can replace
// the state during a read. Releasing the last reference closes it.
type state struct {
	m        *Machine
	db       database
	cache    *recordCache
	flushing flushWatch
	number   uint64
	path     string
	refs     atomic.Int64
	// obsolete means that the directory is removed once the store is closed.
	obsolete atomic.Bool
	closeErr error // valid after Machine.states.Wait returns

	// ctx ends when the state is no longer the current one.
	ctx    context.Context
	retire context.CancelFunc
	reclaimer
}

// acquire returns the current state with a reference, or nil after Close.
func (m *Machine) acquire() *state {
	for {
		s := m.current.Load()
		if s == nil {
			return nil
		}
		for {
			n := s.refs.Load()
			if n == 0 {
				break // replaced meanwhile
			}
			if s.refs.CompareAndSwap(n, n+1) {
				return s
			}
		}
	}
}

func (s *state) release() {
	if s.refs.Add(-1) != 0 {
		return
	}
	defer s.m.states.Done()
	s.retire()
	s.closeErr = s.db.Close()
	s.m.opts.Cache.release()
	if s.closeErr != nil {
		s.m.log.Error("failed to close the state database", "dir", s.path, "err", s.closeErr)
	}
	if s.obsolete.Load() {
		if err := s.m.opts.FS.RemoveAll(s.path); err != nil {
			s.m.log.Warn("failed to remove the replaced state database; will retry at the next start", "dir", s.path, "err", err)
		}
	}
}

// Open opens the machine in o.Dir, and creates it if necessary. After a crash, the state is that
// of an index at or above the last Flush. The error wraps ECORRUPT if the stored state is
// corrupt.
func Open(o Options) (*Machine, error) {
	o.FS = cmp.Or(o.FS, vfs.Default)
	o.FS = orderedFS{o.FS}
	if o.Cache == nil {
		o.Cache = NewCache(o.CacheBytes)
	}
	o.leastWaste = cmp.Or(o.leastWaste, leastWaste)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 64<<20)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.exit == nil {
		o.exit = func() { os.Exit(1) }
	}
	m := &Machine{opts: o, log: o.Logger}
	m.listeners.Store(new([]*Listener))
	if err := mkdirSynced(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("fsm: create directory %s: %w", o.Dir, err)
	}
	number, err := m.tidy()
	if err != nil {
		return nil, fmt.Errorf("fsm: list %s: %w", o.Dir, err)
	}
	fresh := number == 0
	if fresh {
		number = 1
	}
	s, err := m.openState(number, fresh)
	if err != nil {
		return nil, err
	}
	if err := m.install(s); err != nil {
		s.release()
		return nil, fmt.Errorf("fsm: load state %s: %w", s.path, err)
	}
	if err := o.FS.RemoveAll(m.scanDir()); err != nil {
		m.log.Warn("failed to remove the checkpoints of interrupted scans; will retry at the next start", "dir", m.scanDir(), "err", err)
	}
	return m, nil
}

func (m *Machine) statePath(number uint64) string {
	return m.opts.FS.PathJoin(m.opts.Dir, fmt.Sprintf("%s%08d", statePrefix, number))
}

// tidy returns the number of the current state directory, or 0 if there is none, and removes the
// others.
func (m *Machine) tidy() (uint64, error) {
	fs := m.opts.FS
	names, err := fs.List(m.opts.Dir)
	if err != nil {
		return 0, err
	}
	var numbers []uint64
	for _, name := range names {
		if digits, ok := strings.CutPrefix(fs.PathBase(name), statePrefix); ok {
			if n, err := strconv.ParseUint(digits, 10, 63); err == nil && n > 0 {
				numbers = append(numbers, n)
			}
		}
	}
	slices.Sort(numbers)
	best := uint64(0)
	for _, n := range slices.Backward(numbers) {
		if best == 0 {
			_, err := fs.Stat(fs.PathJoin(m.statePath(n), readyName))
			if err == nil {
				best = n
				continue
			}
			if !errors.Is(err, os.ErrNotExist) { // it may be the only state
				return 0, err
			}
		}
		if err := fs.RemoveAll(m.statePath(n)); err != nil {
			return 0, err
		}
	}
	return best, nil
}

func (m *Machine) newState(number uint64) *state {
	return &state{m: m, number: number, path: m.statePath(number), flushing: background.New(m.opts.FS)}
}

// openState opens a state directory, or creates it if fresh is set.
func (m *Machine) openState(number uint64, fresh bool) (_ *state, err error) {
	s := m.newState(number)
	var db database
	cache := m.opts.Cache.acquire()
	defer func() {
		if err == nil {
			return
		}
		if db != nil {
			err = errors.Join(err, db.Close())
		}
		m.opts.Cache.release()
	}()
	defer recoverRead(&err)
	if db, err = cache.open(s, fresh); err != nil {
		if !fresh {
			err = openError(err)
		}
		return nil, fmt.Errorf("fsm: open state %s: %w", s.path, err)
	}
	if fresh {
		err = writeFormat(db)
		if err == nil {
			err = s.flushing.FlushWith(db.AsyncFlush)
		}
		if err == nil {
			err = markReady(m.opts.FS, s.path)
		}
	}
	if err == nil {
		err = checkFormat(db, s.path)
	}
	if err != nil {
		return nil, err
	}
	s.db, s.cache = db, newRecordCache(m.opts.Cache, m.opts.Core)
	s.ctx, s.retire = context.WithCancel(context.Background())
	s.waste = readWaste(db)
	s.refs.Store(1)
	m.states.Add(1)
	return s, nil
}

func writeFormat(db database) error {
	b := db.newBatch(0)
	err := b.set(keyFormat, binary.BigEndian.AppendUint32(nil, formatVersion))
	if err == nil {
		err = b.commit()
	}
	return errors.Join(err, b.Close())
}

func checkFormat(db dbView, path string) error {
	v, ok := dbGet(db, nil, keyFormat)
	if !ok || len(v) != 4 {
		return cluster.ECORRUPT.Errorf("fsm: %s is not a valid state database", path)
	}
	if f := binary.BigEndian.Uint32(v); f > formatVersion {
		return cluster.EVERSION.Errorf("fsm: state %s has format %d, but this release supports up to %d: upgrade hawser",
			path, f, formatVersion)
	}
	return nil
}

func readApplied(db dbView) (index, term uint64) {
	if v, ok := dbGet(db, nil, keyApplied); ok && len(v) == 16 {
		return binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])
	}
	return 0, 0
}

func readConfiguration(db dbView) (index uint64, configuration []byte) {
	if v, ok := dbGet(db, nil, keyConfiguration); ok && len(v) >= 8 {
		return binary.BigEndian.Uint64(v), v[8:]
	}
	return 0, nil
}

// install makes s the current state and loads its index, configuration and writers. If it fails,
// nothing has changed.
func (m *Machine) install(s *state) (err error) {
	defer recoverRead(&err)
	index, term := readApplied(s.db)
	confIndex, configuration := readConfiguration(s.db)
	var loaded writerTable
	if err := loaded.load(dbReader{s.db}); err != nil {
		return err
	}

	if mutation.RestoreWriters.Holds() || m.writers.byID == nil {
		m.writers.replace(&loaded)
	}
	m.tx.db, m.tx.cache, m.tx.gaps = s.db, s.cache, gapSet{}
	m.tx.writers = &m.writers
	m.tx.overlay.reset()
	if m.tx.result == nil {
		m.tx.result = make([]byte, 0, 4096)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current.Store(s)
	m.index, m.term = index, term
	m.confIndex, m.configuration = confIndex, configuration
	return nil
}

// Close flushes and closes the state. It waits for reads in progress.
func (m *Machine) Close() error {
	s := m.current.Load()
	if s == nil {
		return nil
	}
	s.retire()
	m.current.Store(nil)
	err := s.flush()
	s.release()
	m.states.Wait()
	return errors.Join(err, s.closeErr)
}

// flush makes the state's memtables durable.
func (s *state) flush() error {
	if err := s.flushing.FlushWith(s.db.AsyncFlush); err != nil {
		return fmt.Errorf("fsm: flush %s: %w", s.path, err)
	}
	return nil
}

// failed handles a background error of the store. If the current state cannot retry it, the
// program exits, as it does when a command cannot be applied. While a state is being opened or
// closed, its flush returns the error instead.
func (s *state) failed(err error) {
	s.flushing.Failed(err)
	log := s.m.log.With("dir", s.path, "err", err)
	switch {
	case s.m.current.Load() != s:
	case pebble.IsCorruptionError(err):
		if s.flushing.Tell() {
			log.Error("failed to compact the state: it is corrupt")
		}
	case !retriable(err):
		log.ErrorContext(fatal.Context(), "stopping: failed to write the state database; check the disk that holds node.data")
		s.m.opts.exit()
	case s.flushing.Tell():
		log.Error("failed to write the state database; will retry. If the disk is full, free some space")
	}
}
