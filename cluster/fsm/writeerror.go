package fsm

import (
	"errors"
	"syscall"

	"github.com/hawserfs/hawser/cluster/background"
)

// retriable reports whether a flush or compaction that failed may be retried. That is
// safe even after an I/O error, because each attempt writes new files.
func retriable(err error) bool {
	return background.Passes(err) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS)
}

// WriteError returns why the state currently cannot be flushed or compacted, or nil.
// The machine retries by itself. WriteError does not block.
func (m *Machine) WriteError() error {
	if s := m.current.Load(); s != nil {
		return s.flushing.Err()
	}
	return nil
}
