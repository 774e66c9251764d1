package trainbench

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/erofsimage"
	"github.com/hawserfs/hawser/tools/bench"
)

// writeImages writes the image workload's files under root, packs them and removes them. It
// continues the work of an earlier call.
func (c *Config) writeImages(ctx context.Context, root string) error {
	images := filepath.Join(root, imageWorkload)
	source := images + "-source"
	if _, err := erofsimage.ReadIndex(images); err == nil {
		return os.RemoveAll(source)
	}
	if _, err := os.Stat(source); errors.Is(err, fs.ErrNotExist) {
		// Any images are damaged, and a pack of new files cannot reuse them.
		if err := os.RemoveAll(images); err != nil {
			return err
		}
	}
	if err := c.populate(ctx, imageWorkload, c.fileSetIn(source, imageWorkload), true); err != nil {
		return err
	}
	o := erofsimage.Options{Source: source, Dest: images, ImageSize: erofsimage.DefaultImageSize, Jobs: min(c.Jobs, 8)}
	if c.Progress != nil {
		o.Progress = func(done float64, status string) {
			c.Progress(bench.Progress{Done: done, What: imageWorkload + ": " + status})
		}
	}
	if _, err := erofsimage.Pack(ctx, o); err != nil {
		return err
	}
	return os.RemoveAll(source)
}

// readImages mounts the images under root on a temporary directory, and reads their files.
func (c *Config) readImages(ctx context.Context, root string) (epochs []Epoch, err error) {
	target, err := os.MkdirTemp("", "hawser-bench-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(target)
	if _, err := erofsimage.Mount(ctx, filepath.Join(root, imageWorkload), target); err != nil {
		return nil, err
	}
	epochs, err = c.readEpochs(ctx, imageWorkload, c.fileSetIn(target, imageWorkload))
	unmountErr := unix.Unmount(target, unix.MNT_DETACH)
	return epochs, errors.Join(err, os.NewSyscallError("umount "+target, unmountErr))
}
