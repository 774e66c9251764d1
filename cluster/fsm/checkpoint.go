package fsm

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fsync"
)

var errClosed = errors.New("fsm: the machine is closed")

// Flush makes everything applied so far durable, and returns the durable index and its term.
func (m *Machine) Flush() (index, term uint64, err error) {
	// Read the index before the flush, which then covers at least that index.
	index, term = m.Applied()
	s := m.acquire()
	if s == nil {
		return 0, 0, errClosed
	}
	defer s.release()
	if a, t := readApplied(s.db); a < index {
		index, term = a, t // a concurrent Restore installed an earlier state
	}
	if err := s.flush(); err != nil {
		return 0, 0, err
	}
	return index, term, nil
}

// Checkpoint writes a consistent copy of the state into dir, which must not exist.
func (m *Machine) Checkpoint(dir string) (cluster.Checkpoint, error) {
	s := m.acquire()
	if s == nil {
		return cluster.Checkpoint{}, errClosed
	}
	defer s.release()
	if err := s.flush(); err != nil {
		return cluster.Checkpoint{}, err
	}
	if err := s.db.checkpoint(dir); err != nil {
		return cluster.Checkpoint{}, fmt.Errorf("fsm: checkpoint into %s: %w", dir, err)
	}
	// The checkpoint may include later flushes, so read its index from the checkpoint itself.
	c, err := m.describe(s.rereading(m.opts.FS), dir)
	if err != nil {
		return cluster.Checkpoint{}, errors.Join(err, m.opts.FS.RemoveAll(dir))
	}
	return c, nil
}

// describe reads a checkpoint's index, term and configuration without changing it.
func (m *Machine) describe(fs vfs.FS, dir string) (c cluster.Checkpoint, err error) {
	db, err := m.openCheckpoint(fs, dir, func(error) {})
	if err != nil {
		return c, err
	}
	defer func() {
		err = errors.Join(err, db.Close())
		if e := fs.Remove(fs.PathJoin(dir, "LOCK")); e != nil && !errors.Is(e, os.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}()
	defer recoverRead(&err)
	if err := checkFormat(db, dir); err != nil {
		return c, err
	}
	c.Index, c.Term = readApplied(db)
	c.ConfigurationIndex, c.Configuration = readConfiguration(db)
	return c, nil
}

// Restore replaces the state with the checkpoint in dir. Reads in progress finish on the old
// state.
func (m *Machine) Restore(dir string) error {
	old := m.current.Load()
	if old == nil {
		return errClosed
	}
	fs := m.opts.FS
	if _, err := m.describe(m.opts.FS, dir); err != nil {
		return err
	}
	// The files must be durable before READY is, and READY before the directory gets the name of
	// a state.
	if err := syncAll(fs, dir); err != nil {
		return fmt.Errorf("fsm: sync checkpoint %s: %w", dir, err)
	}
	if err := markReady(fs, dir); err != nil {
		return fmt.Errorf("fsm: mark checkpoint %s: %w", dir, err)
	}
	number := old.number + 1
	path := m.statePath(number)
	if err := fs.RemoveAll(path); err != nil { // left by a failed Restore
		return fmt.Errorf("fsm: remove %s: %w", path, err)
	}
	if err := fs.Rename(dir, path); err != nil {
		return fmt.Errorf("fsm: rename checkpoint %s to %s (it must be on the same file system): %w", dir, path, err)
	}
	if err := fsync.DirOn(fs, m.opts.Dir); err != nil {
		return errors.Join(fmt.Errorf("fsm: sync %s: %w", m.opts.Dir, err), fs.RemoveAll(path))
	}
	s, err := m.openState(number, false)
	if err != nil {
		return errors.Join(err, fs.RemoveAll(path))
	}
	if err := m.install(s); err != nil {
		s.obsolete.Store(true)
		s.release()
		return fmt.Errorf("fsm: load checkpoint %s: %w", path, err)
	}
	old.obsolete.Store(true)
	old.retire()
	old.release()
	index, _ := m.Applied()
	m.notify(index, []Event{Restored{}})
	return nil
}
