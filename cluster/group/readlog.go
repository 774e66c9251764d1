package group

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
)

// readBatch is the number of entries that ReadLog passes to its callback at a time.
const readBatch = 256

// LastLog returns the index and term of the last intact entry in the log of the stopped member
// in dir. Both are 0 for an empty log.
func LastLog(dir string, kind LogStore) (index, term uint64, err error) {
	s, err := openStopped(dir, kind)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = closing(s, err) }()
	if index, err = s.LastIndex(); err != nil || index == 0 {
		return 0, 0, err
	}
	var l raft.Log
	for err = s.GetLog(index, &l); errors.Is(err, errLogCorrupt) && index > s.first.Load(); err = s.GetLog(index, &l) {
		index--
	}
	if err != nil {
		return 0, 0, err
	}
	return index, l.Term, nil
}

// ReadLog calls fn with batches of the commands in a stopped member's log, starting at index
// from. The last ones may never have been committed, so a state built from them must not be used
// as the group's state.
func ReadLog(dir string, kind LogStore, from uint64, fn func([]cluster.Entry) error) (err error) {
	s, err := openStopped(dir, kind)
	if err != nil {
		return err
	}
	defer func() { err = closing(s, err) }()
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil || from > last {
		return err
	}
	if first > from {
		return fmt.Errorf("the log in %s begins at %d, and the state ends before %d: entries are missing", dir, first, from)
	}
	batch := make([]cluster.Entry, 0, readBatch)
	for i := from; i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			if len(batch) > 0 { // salvage the entries before the damage
				err = errors.Join(err, fn(batch))
			}
			return err
		}
		if l.Type == raft.LogCommand {
			batch = append(batch, cluster.Entry{Index: l.Index, Term: l.Term, Command: l.Data})
		}
		if len(batch) == readBatch || i == last && len(batch) > 0 {
			if err := fn(batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return nil
}

// StoppedLogStore returns the kind of log store that the stopped member in dir uses.
func StoppedLogStore(dir string) LogStore {
	if _, err := os.Stat(filepath.Join(logDir(dir), disklog.BoltName)); err == nil {
		return LogBoltDB
	}
	return LogWAL
}

// stoppedSegment is the size of any segment that is created while the member is stopped.
const stoppedSegment = 1 << 20

// A stoppedLog is the log of a member that is not running.
type stoppedLog struct {
	*logStore
	lock *os.File
}

// openStopped opens a stopped member's log. It fails if the member is running.
func openStopped(dir string, kind LogStore) (*stoppedLog, error) {
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	disk, err := openDiskLog(kind, logDir(dir), stoppedSegment)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	s := &stoppedLog{&logStore{diskLog: disk}, lock}
	first, err := s.FirstIndex()
	if err != nil {
		return nil, closing(s, err)
	}
	s.first.Store(first)
	return s, nil
}

func closing(s *stoppedLog, err error) error {
	return errors.Join(err, s.Close(), s.lock.Close())
}
