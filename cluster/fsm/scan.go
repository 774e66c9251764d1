package fsm

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// Pebble puts each block that a scan reads into its cache, so a scan of a whole state would evict what
// clients need. Such a scan reads a checkpoint instead, which links to the same tables but has its
// own small cache. The store has no write-ahead log, so a checkpoint has exactly what was flushed.

const (
	// scanShare decides which states are scanned in place: those whose tables have at most
	// 1/scanShare of the Cache's size. Hundreds of machines may share a Cache.
	scanShare = 256
	// scanCacheBytes is the size of a checkpoint's block cache.
	scanCacheBytes = 1 << 20
)

// scanDir returns the directory that holds the checkpoints of scans. It is beside the machine's
// directory, whose size would otherwise count each table twice.
func (m *Machine) scanDir() string { return m.opts.Dir + "-scans" }

// SnapshotForScan is Snapshot for a caller that will call BypassCache. It may start a flush, but does
// not wait for it. Only a Listener may call it, so that the flush ends at the snapshot's index.
func (m *Machine) SnapshotForScan() *Snapshot {
	s := m.Snapshot()
	if s != nil && s.s.db.tableBytes() > m.opts.Cache.Size()/scanShare {
		s.flushed, _ = s.s.db.AsyncFlush() // it fails only for a read-only store
	}
	return s
}

// BypassCache makes the later reads of a result of SnapshotForScan leave the Cache alone, unless the
// state is small. Call it soon, because it fails once a later command has been flushed. After an
// error the snapshot remains usable. BypassCache must not overlap other calls.
func (s *Snapshot) BypassCache(ctx context.Context) (err error) {
	if s.flushed == nil {
		return nil
	}
	select {
	case <-s.flushed:
		s.flushed = nil
	case <-ctx.Done():
		return fmt.Errorf("fsm: flush %s: %w", s.s.path, ctx.Err())
	}
	defer recoverRead(&err)
	index, m := s.Index(), s.s.m
	dir := m.opts.FS.PathJoin(m.scanDir(), strconv.FormatUint(index, 10))
	if err := s.s.db.checkpoint(dir); err != nil {
		return fmt.Errorf("fsm: checkpoint into %s: %w", dir, err)
	}
	db, err := s.s.openForScan(dir, index)
	if err != nil {
		return errors.Join(err, m.opts.FS.RemoveAll(dir))
	}
	inPlace := s.snap
	s.snap, s.checkpoint = db, dir
	return inPlace.Close()
}

// openForScan opens the checkpoint in dir, if it is at index. Its tables are those of the state, so
// damage in them is reported as damage of the state.
func (s *state) openForScan(dir string, index uint64) (_ dbView, err error) {
	db, err := s.m.openCheckpoint(s.rereading(s.m.opts.FS), dir, s.corrupt)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, db.Close())
		}
	}()
	defer recoverRead(&err)
	if applied, _ := readApplied(db); applied != index {
		return nil, fmt.Errorf("fsm: checkpoint %s is at index %d instead of %d", dir, applied, index)
	}
	return db, nil
}
