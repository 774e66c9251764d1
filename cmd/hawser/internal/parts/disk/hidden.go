package disk

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// An open store is hidden if something is mounted over it, or its disk is unmounted lazily. The store
// stays in its own directory, but cannot measure its space, and a restart would not find it. It is
// therefore not served until its path leads to it again.

// A pathWatch remembers where the path of an open store has to lead.
type pathWatch struct {
	fileSystem atomic.Uint64 // its device number when the store was opened; 0 if unknown
	identity   atomic.Uint64 // the result of identifyFileSystem at that time
	elsewhere  atomic.Bool
}

// expect notes that a store has just been opened in dir.
func (w *pathWatch) expect(dir string) {
	w.fileSystem.Store(fileSystemOf(dir))
	w.identity.Store(identifyFileSystem(dir))
	w.elsewhere.Store(false)
}

// hidden reports whether the store is hidden. A failed one is not, since the cluster must learn of its failure.
func (d Disk) hidden() bool { return d.path.elsewhere.Load() && d.Failed() == nil }

// fileSystemOf returns the device number of the file system that has a path, or would have it, or else 0.
func fileSystemOf(path string) uint64 {
	var st unix.Stat_t
	switch err := unix.Stat(path, &st); {
	case err == nil:
		return st.Dev
	case errors.Is(err, unix.ENOENT) && filepath.Dir(path) != path:
		return fileSystemOf(filepath.Dir(path))
	}
	return 0
}

// watchMounts follows the mounts under the disks' paths until ctx ends.
func (s *Set) watchMounts(ctx context.Context) {
	for wait.NextTick(ctx, time.Second) {
		s.findHidden()
		s.openMatched()
		s.openMounted()
	}
}

// findHidden updates which of the open stores are hidden.
func (s *Set) findHidden() {
	for _, d := range s.All() {
		now, expected := fileSystemOf(d.Dir()), d.path.fileSystem.Load()
		elsewhere := now != expected
		if now == 0 || expected == 0 || d.path.elsewhere.Swap(elsewhere) == elsewhere {
			continue
		}
		if elsewhere {
			s.log.Error("the path of a disk leads to another file system; the disk is not used until that is undone", event.Disk.Attr(), "disk", d.Dir())
		} else {
			s.log.Info("the path of a disk leads to its data again", event.Disk.Attr(), "disk", d.Dir())
		}
		s.changed.Notify()
	}
}
