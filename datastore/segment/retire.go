package segment

import (
	"errors"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/fsync"
)

// retiredFile is an empty file that marks a retired store. A disk that corrupts data passes every probe,
// so nothing else would keep its store out of service after a restart.
const retiredFile = "retired"

// Retire takes the store out of service for the given reason. It accepts no more blobs, but the
// existing ones can still be read. With Options.HoldDown, it stays retired when it is opened again.
// Retire does not block.
func (s *Store) Retire(reason string) {
	_ = s.takeOutOfService(onRetire, "retired", errors.New(reason))
}

// Retired reports whether the store is out of service permanently.
func (s *Store) Retired() bool {
	st := s.state()
	return st == stateRetired || st == stateRetiredOffline
}

// loadRetirement retires a store that is marked as retired.
func (s *Store) loadRetirement() error {
	_, err := s.fs.Stat(s.fs.PathJoin(s.dir, retiredFile))
	if oserror.IsNotExist(err) {
		return nil
	}
	if err == nil {
		s.retirementSaved = true
		s.Retire("too much corruption was found on it earlier")
	}
	return err
}

// saveRetirement marks a retired store, unless that is done. The maintenance goroutine repeats it until it succeeds.
func (s *Store) saveRetirement() {
	if !s.recovers() || !s.Retired() || s.retirementSaved {
		return
	}
	err := s.writes.run(operation{do: func() error {
		if err := s.checkPath(); err != nil {
			return err
		}
		f, err := s.fs.Create(s.fs.PathJoin(s.dir, retiredFile), vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close(), fsync.DirOn(s.fs, s.dir))
	}})
	s.retirementSaved = err == nil
}
