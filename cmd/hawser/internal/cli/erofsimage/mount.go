package erofsimage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

const mountFlags = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV

// Mount mounts the images in dir, read-only and as one tree, on target, which it creates if
// necessary. It refuses a target that has images already. Unmounting target frees the loop devices.
func Mount(ctx context.Context, dir, target string) (*Index, error) {
	index, err := ReadIndex(dir)
	if os.Geteuid() != 0 && (err == nil || errors.Is(err, os.ErrPermission)) {
		return nil, errors.New("mounting images needs root")
	}
	if err != nil {
		return nil, err
	}
	target, err = filepath.Abs(target)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(target, 0o777); err != nil {
		return nil, err
	}
	table, _ := mounts.Read() // a chroot may lack /proc, and can mount without it
	if err := checkUnmounted(table, target); err != nil {
		return nil, err
	}
	return index, mountImages(ctx, dir, index, target)
}

// checkUnmounted fails if the absolute path target has a mount of the kind that Mount makes. The
// kernel would stack another on it, because each has new loop devices.
func checkUnmounted(table mounts.Table, target string) error {
	point, err := filepath.EvalSymlinks(target)
	if err != nil {
		return err
	}
	if m := table[point]; m.Type == "erofs" || m.Type == "overlay" && m.ReadOnly {
		return fmt.Errorf("%s is already mounted; to replace its files, run `umount %[1]s` first", target)
	}
	return nil
}

func mountImages(ctx context.Context, dir string, index *Index, target string) error {
	if len(index.Images) == 1 { // overlayfs needs two layers
		return mountImage(filepath.Join(dir, index.Images[0].Name), target)
	}

	// An overlay keeps its own references to its layers, so their mounts are only temporary.
	scratch, err := os.MkdirTemp("", "hawser-mount-")
	if err != nil {
		return err
	}
	defer os.Remove(scratch)
	if err := unix.Mount("tmpfs", scratch, "tmpfs", 0, "mode=0700"); err != nil {
		return fmt.Errorf("failed to mount a tmpfs on %s: %w", scratch, err)
	}
	defer unix.Unmount(scratch, unix.MNT_DETACH)
	if err := unix.Mount("", scratch, "", unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("failed to make the mount %s private: %w", scratch, err)
	}
	var layers []string
	for i, image := range index.Images {
		if err := ctx.Err(); err != nil {
			return err
		}
		layer := strconv.Itoa(i)
		if err := os.Mkdir(filepath.Join(scratch, layer), 0o700); err != nil {
			return err
		}
		if err := mountImage(filepath.Join(dir, image.Name), filepath.Join(scratch, layer)); err != nil {
			return err
		}
		layers = append(layers, layer)
	}
	return mountOverlay(scratch, layers, target)
}

// mountOverlay joins subdirectories of scratch on target. The options must fit into a page, so the
// layers have relative paths, and the call runs on a thread with a working directory of its own.
func mountOverlay(scratch string, layers []string, target string) error {
	mount := func() error {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets this thread
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		if err := unix.Chdir(scratch); err != nil {
			return err
		}
		return unix.Mount("overlay", target, "overlay", mountFlags, "lowerdir="+strings.Join(layers, ":"))
	}
	result := make(chan error)
	go func() { result <- mount() }()
	if err := <-result; err != nil {
		return fmt.Errorf("failed to join %d images on %s with overlayfs: %w", len(layers), target, err)
	}
	return nil
}

func mountImage(image, target string) error {
	loop, err := attachLoop(image)
	if err != nil {
		return fmt.Errorf("failed to set up a loop device for %s: %w", image, err)
	}
	defer loop.Close()
	err = unix.Mount(loop.Name(), target, "erofs", mountFlags, "")
	return explainMount(err, image, os.Getpagesize())
}

// explainMount adds the likely cause to the error, if any, of mounting an image.
func explainMount(err error, image string, pageSize int) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENODEV):
		return errors.New("this kernel has no EROFS support; install its module erofs")
	case errors.Is(err, unix.EINVAL) && pageSize != blockSize:
		// Older kernels accept only blocks of the size of a page.
		return fmt.Errorf("failed to mount %s: %w; with pages of %d KiB, this needs Linux 6.4 or later", image, err, pageSize>>10)
	}
	return fmt.Errorf("failed to mount %s: %w", image, err)
}

// attachLoop returns an open loop device for an image. The kernel frees the device when it is
// neither open nor mounted. With direct I/O, the device reads concurrently, and the client does not
// cache the data twice.
func attachLoop(image string) (*os.File, error) {
	file, err := os.Open(image)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Size: blockSize}
	config.Info.Flags = unix.LO_FLAGS_READ_ONLY | unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	for range 1000 { // another process may take the free device first
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.Open("/dev/loop" + strconv.Itoa(number))
		if err != nil {
			return nil, fmt.Errorf("%w; a container needs the host's /dev", err)
		}
		err = unix.IoctlLoopConfigure(int(loop.Fd()), &config)
		if err == nil {
			return loop, nil
		}
		_ = loop.Close() // read-only
		if errors.Is(err, unix.EINVAL) {
			return nil, fmt.Errorf("%w; this needs Linux 5.8 or later", err)
		} else if !errors.Is(err, unix.EBUSY) {
			return nil, err
		}
	}
	return nil, unix.EBUSY
}
