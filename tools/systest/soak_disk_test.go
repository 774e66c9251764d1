package systest

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// A soakDisk is a file system in an image file. It can be filled, frozen, made to fail every
// request, and replaced.
type soakDisk struct {
	image string // path of the image file
	mount string
}

const (
	// diskSize is large enough that a store is above its watermarks when its only free space is
	// what it has preallocated.
	diskSize = 1536 << 20
	// diskReserve is store.reserve of soakConfig.
	diskReserve = 48 << 20
)

// newDisk makes a disk and mounts it.
func newDisk(image, mount string) (*soakDisk, error) {
	d := &soakDisk{image, mount}
	if err := os.MkdirAll(mount, 0o755); err != nil {
		return nil, err
	}
	return d, d.make()
}

// storeDir returns the directory that the node uses as its disk.
func (d *soakDisk) storeDir() string { return filepath.Join(d.mount, "store") }

// make creates an empty file system and mounts it.
func (d *soakDisk) make() error {
	// Use a new image file, because the old one may still be mounted in another node's mount
	// namespace.
	if err := os.Remove(d.image); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.Create(d.image)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(diskSize), f.Close()); err != nil {
		return err
	}
	return errors.Join(
		command("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^has_journal", "-E", "nodiscard,lazy_itable_init=1", d.image),
		command("mount", "-o", "loop,discard", d.image, d.mount),
	)
}

// replace replaces the disk with an empty one. No process may be using it.
func (d *soakDisk) replace() error {
	if err := d.unmount(); err != nil {
		return err
	}
	return d.make()
}

func (d *soakDisk) unmount() error {
	err := errors.New("not tried")
	for range 20 { // any remaining user holds it only briefly
		if err = unix.Unmount(d.mount, 0); err == nil || errors.Is(err, unix.EINVAL) {
			return nil // EINVAL: it is not mounted
		}
		time.Sleep(100 * time.Millisecond)
	}
	return fmt.Errorf("unmounting %s: %w", d.mount, err)
}

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}

// fill allocates all the space that the store could use.
func (d *soakDisk) fill() error {
	return d.ioctl(func(fd int) error {
		var st unix.Statfs_t
		if err := unix.Fstatfs(fd, &st); err != nil {
			return err
		}
		if int64(st.Blocks)*st.Bsize > diskSize {
			return errNothing // the disk is being replaced, and this is the file system below the mount point
		}
		n := int64(st.Bavail)*st.Bsize - diskReserve - 2<<20
		if n <= 0 {
			return nil
		}
		f, err := unix.Openat(fd, filler, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fallocate(f, 0, 0, n), unix.Close(f))
	})
}

// filler is the name of the file that fill creates.
const filler = "filler"

// free releases the space that fill allocated.
func (d *soakDisk) free() error {
	err := os.Remove(filepath.Join(d.mount, filler))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.EIO) {
		return nil // the disk was replaced, or has failed and will be
	}
	return err
}

// File system ioctls from linux/fs.h and ext4 that package unix does not define.
const (
	ioctlFreeze   = 0xc0045877
	ioctlThaw     = 0xc0045878
	ioctlShutdown = 0x8004587d
	noLogFlush    = 2
)

func (d *soakDisk) ioctl(do func(fd int) error) error {
	f, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	return errors.Join(do(int(f.Fd())), f.Close())
}

// slow keeps the file system frozen most of the time, so that writes take a tenth of a second or
// more.
func (d *soakDisk) slow(still func(time.Duration) bool, lasts time.Duration) error {
	return d.ioctl(func(fd int) error {
		for end := time.Now().Add(lasts); time.Now().Before(end); {
			if err := unix.IoctlSetInt(fd, ioctlFreeze, 0); err != nil {
				return fmt.Errorf("freezing %s: %w", d.mount, err)
			}
			goes := still(120 * time.Millisecond)
			if err := unix.IoctlSetInt(fd, ioctlThaw, 0); err != nil {
				return fmt.Errorf("thawing %s: %w", d.mount, err)
			}
			if !goes || !still(30*time.Millisecond) {
				return nil
			}
		}
		return nil
	})
}

// fail makes every further request to the disk fail with EIO.
func (d *soakDisk) fail() error {
	return d.ioctl(func(fd int) error { return unix.IoctlSetPointerInt(fd, ioctlShutdown, noLogFlush) })
}

// flip flips a bit in the store's segments and returns its location, or "" if they hold no data
// yet.
func (d *soakDisk) flip(r *rand.Rand) (string, error) {
	segments, err := filepath.Glob(filepath.Join(d.storeDir(), "seg-*"))
	if err != nil {
		return "", err
	}
	const page = 4096
	for range 50 {
		if len(segments) == 0 {
			return "", nil
		}
		name := segments[r.IntN(len(segments))]
		where, err := flipIn(name, r, page)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
		if where != "" {
			return where, nil
		}
	}
	return "", nil
}

// flipIn tries to flip a bit at one random position in a segment.
func flipIn(name string, r *rand.Rand, page int64) (string, error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() < 2*page {
		return "", err
	}
	// Pick a page of written data after a random offset, but never the segment's header.
	from, err := unix.Seek(int(f.Fd()), page*(1+r.Int64N(info.Size()/page-1)), unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		from, err = unix.Seek(int(f.Fd()), page, unix.SEEK_DATA)
	}
	if errors.Is(err, unix.ENXIO) {
		return "", nil // the segment holds no data
	}
	if err != nil {
		return "", err
	}
	to, err := unix.Seek(int(f.Fd()), from, unix.SEEK_HOLE)
	if err != nil || to < from+page {
		return "", err
	}
	at := from/page*page + page*r.Int64N((to-from)/page)
	old := make([]byte, page)
	if _, err := f.ReadAt(old, at); err != nil {
		return "", err
	}
	if bytes.Equal(old, make([]byte, page)) {
		return "", nil
	}
	i := r.Int64N(page)
	if _, err := f.WriteAt([]byte{old[i] ^ 1<<r.IntN(8)}, at+i); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s at %d", filepath.Base(name), at+i), f.Sync()
}

// uuid returns the store's UUID, in the format of hawser status.
func (d *soakDisk) uuid() (string, error) {
	super, err := os.ReadFile(filepath.Join(d.storeDir(), "super"))
	if err != nil {
		return "", err
	}
	if len(super) < 28 {
		return "", fmt.Errorf("%s: the superblock has %d bytes", d.storeDir(), len(super))
	}
	return hex.EncodeToString(super[12:28]), nil
}
