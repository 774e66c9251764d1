// Package fsync makes directory entries durable.
package fsync

import (
	"errors"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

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

// DirOn syncs a directory of fs.
func DirOn(fs vfs.FS, path string) error {
	d, err := fs.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
