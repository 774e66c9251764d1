package csidriver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

func setReadAhead(m *mounts.Mount, kilobytes string) error {
	return os.WriteFile("/sys/class/bdi/"+m.Device+"/read_ahead_kb", []byte(kilobytes), 0)
}

// findMount returns the topmost mount at a path, or nil. It does not touch the mount, which
// would block during an outage and fail if the mount is stale.
func findMount(path string) (*mounts.Mount, error) {
	path = filepath.Clean(path)
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	table, err := mounts.Read()
	m, found := table[filepath.Join(parent, filepath.Base(path))]
	if !found {
		return nil, err
	}
	return &m, err
}

// bind creates target and mounts source there.
func bind(source, target string, readOnly bool) error {
	if err := os.Mkdir(target, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !readOnly {
		return os.NewSyscallError("mount", unix.Mount(source, target, "", unix.MS_BIND, ""))
	}
	// The mount must be read-only before it is attached. A remount would not propagate from the
	// driver's container to the host, and a crash could come between the two steps.
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err == nil {
		defer unix.Close(tree)
		err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	}
	if err != nil {
		return fmt.Errorf("failed to make a read-only mount, which needs Linux 5.12: %w", err)
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// unmount removes all mounts at a path. It is neither forced nor lazy, so that a success means
// that no write is still waiting in this mount.
func unmount(path string) error {
	for {
		switch err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW); {
		case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOENT): // it is not a mount point
			return nil
		case err != nil:
			return &fs.PathError{Op: "umount", Path: path, Err: err}
		}
	}
}
