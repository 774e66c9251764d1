package background

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// Pebble cannot continue if it fails to create a manifest, and neither can a state machine that
// fails to read a table. A Watch therefore waits for a file descriptor instead of returning EMFILE.

// Open implements vfs.FS.
func (w *Watch) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return descriptors.Await(func() (vfs.File, error) { return w.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (w *Watch) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return descriptors.Await(func() (vfs.File, error) { return w.FS.OpenReadWrite(name, category, opts...) })
}

// OpenDir implements vfs.FS.
func (w *Watch) OpenDir(name string) (vfs.File, error) {
	return descriptors.Await(func() (vfs.File, error) { return w.FS.OpenDir(name) })
}

// List implements vfs.FS.
func (w *Watch) List(dir string) ([]string, error) {
	return descriptors.Await(func() ([]string, error) { return w.FS.List(dir) })
}
