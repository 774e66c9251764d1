package accesslog

import (
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/internal/fsync"
)

// A marker is an empty file that exists from the log's first record until the log is closed without a loss
// that it has not marked. Its modification time says up to when the log is complete and durable.
//
// It is in node.data, because it matters most when the log's own disk hangs or fails. If it cannot be
// written, the log must still continue, and the node reports that disk by itself. So errors are ignored.
type marker struct {
	path    string
	created bool // for create only
	synced  bool // for advance only
}

// left returns the time of a marker that an earlier process has left, or zero.
func (m *marker) left() time.Time {
	info, err := os.Stat(m.path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// create makes the marker, unless it exists.
func (m *marker) create() {
	if m.created {
		return
	}
	file, err := os.OpenFile(m.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if m.created = err == nil || os.IsExist(err); err == nil {
		_ = file.Close()
		_ = os.Chtimes(m.path, time.Time{}, time.Now()) // by the clock of the records
	}
}

// advance sets the marker's time. A power cut can restore an earlier one, which only widens the gap.
func (m *marker) advance(to time.Time) {
	if os.Chtimes(m.path, time.Time{}, to) == nil && !m.synced {
		m.synced = fsync.Dir(filepath.Dir(m.path)) == nil
	}
}

func (m *marker) remove() { _ = os.Remove(m.path) }
