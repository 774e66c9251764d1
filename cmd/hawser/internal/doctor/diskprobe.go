package doctor

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/holes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
)

// diskFacts describe the file system of a directory, or of its nearest existing parent.
type diskFacts struct {
	missing    bool
	device     uint64
	onRoot     bool
	magic      uint32 // the file system's type
	size, free uint64
	keepsSpace bool          // holes free nothing
	encrypted  bool          // with dm-crypt
	sync       time.Duration // median
}

func probeDisk(dir string) (d diskFacts, _ error) {
	var st, root unix.Stat_t
	for errors.Is(unix.Stat(dir, &st), fs.ErrNotExist) && dir != filepath.Dir(dir) {
		d.missing, dir = true, filepath.Dir(dir)
	}
	file, err := speedtest.TempFile(dir)
	if err != nil {
		return d, err
	}
	defer func() { _ = file.Close() }()
	fd := int(file.Fd())
	var space unix.Statfs_t
	if err := errors.Join(unix.Fstatfs(fd, &space), unix.Stat("/", &root)); err != nil {
		return d, err
	}
	d.device, d.onRoot, d.magic = st.Dev, st.Dev == root.Dev, uint32(space.Type)
	d.size, d.free = space.Blocks*uint64(space.Bsize), space.Bavail*uint64(space.Bsize)
	d.encrypted = onDMCrypt(dir, st.Dev)
	d.sync, err = speedtest.MedianSync(file)
	return d, err
}

// inspectDisk is the part of probeDisk that needs neither a write nor a file descriptor.
func inspectDisk(dir string) (d diskFacts, _ error) {
	var space unix.Statfs_t
	err := unix.Statfs(dir, &space)
	if errors.Is(err, fs.ErrNotExist) {
		return diskFacts{missing: true}, nil
	}
	if err != nil {
		return d, err
	}
	d.magic = uint32(space.Type)
	d.keepsSpace = holes.KnownToKeepSpace(d.magic)
	d.size, d.free = space.Blocks*uint64(space.Bsize), space.Bavail*uint64(space.Bsize)
	return d, unix.Access(dir, unix.W_OK)
}

// writeOnce writes and syncs one block in a temporary file.
func writeOnce(dir string) error {
	file, err := speedtest.TempFile(dir)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	if _, err := file.Write(make([]byte, 4096)); err != nil {
		return errors.Unwrap(err)
	}
	return unix.Fdatasync(int(file.Fd()))
}
