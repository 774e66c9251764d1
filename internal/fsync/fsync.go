// Package fsync makes small files and directory entries durable.
package fsync

import (
	"errors"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/renameio/v2"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// WriteFile replaces a file atomically and durably. Only its owner can read a new file.
func WriteFile(path string, data []byte) error {
	dir := filepath.Dir(path)
	if err := renameio.WriteFile(path, data, 0o600, renameio.WithTempDir(dir)); err != nil {
		return err
	}
	return Dir(dir)
}

// Dir syncs directories of the operating system, in order. It accepts a file
// system that cannot sync directories.
func Dir(paths ...string) error {
	for _, path := range paths {
		if err := DirOn(vfs.Default, path); err != nil && !errors.Is(err, syscall.EINVAL) {
			return err
		}
	}
	return nil
}

// DirOn syncs a directory of fs. It waits for a file descriptor, because its callers cannot tell
// whether their change is durable after an error.
func DirOn(fs vfs.FS, path string) error {
	d, err := descriptors.Await(func() (vfs.File, error) { return fs.OpenDir(path) })
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
