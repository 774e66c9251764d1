package systest

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A soakDisk is a file system in an image file. It can be filled, frozen, made to fail every
// request, and replaced.
type soakDisk struct {
	image string // path of the image file
	mount string
	size  int64 // of the next image
	// capacity is the size of the file system without diskReserve.
	capacity atomic.Int64

	mu   sync.Mutex       // is held while the disk is measured or replaced
	ends map[string]int64 // where the records of a segment file were last seen to end
}

const (
	// diskSize is large enough that a store is above its watermarks when its only free space is
	// what it has preallocated.
	diskSize = 1536 << 20
	// diskReserve is store.reserve of soakConfig.
	diskReserve = 48 << 20
	// diskSegment is store.segment_size of soakConfig.
	diskSegment = 16 << 20
	page        = 4096
)

// newDisk makes a disk and mounts it.
func newDisk(image, mount string) (*soakDisk, error) {
	d := &soakDisk{image: image, mount: mount, size: diskSize}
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
	if err := errors.Join(f.Truncate(d.size), f.Close()); err != nil {
		return err
	}
	var st unix.Statfs_t
	err = errors.Join(
		command("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^has_journal", "-E", "nodiscard,lazy_itable_init=1", d.image),
		command("mount", "-o", "loop,discard", d.image, d.mount),
		unix.Statfs(d.mount, &st),
	)
	d.capacity.Store(int64(st.Blocks)*st.Bsize - diskReserve)
	d.ends = map[string]int64{}
	return err
}

// replace replaces the disk with an empty one. No process may be using it.
func (d *soakDisk) replace() error {
	d.mu.Lock()
	defer d.mu.Unlock()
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

// freeBytes returns how much more the store can hold. That is the segments for which the file system has space
// or which are kept for reuse, and the unwritten part of the last segments.
func (d *soakDisk) freeBytes() (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var st unix.Statfs_t
	if err := unix.Statfs(d.mount, &st); err != nil {
		return 0, err
	}
	entries, err := os.ReadDir(d.storeDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, err
	}
	unused := max(0, int64(st.Bavail)*st.Bsize-diskReserve)
	var unwritten int64
	isWritten := false // a later segment has records
	for _, e := range slices.Backward(entries) {
		name := filepath.Join(d.storeDir(), e.Name())
		var file unix.Stat_t
		switch {
		case strings.HasPrefix(e.Name(), "free-") && unix.Stat(name, &file) == nil:
			unused += file.Blocks * 512
		case strings.HasPrefix(e.Name(), "seg-") && !isWritten:
			end, err := recordsEnd(name, max(page, d.ends[name]))
			if errors.Is(err, os.ErrNotExist) {
				continue // it was freed meanwhile
			}
			if err != nil {
				return 0, err
			}
			d.ends[name] = end
			unwritten += diskSegment - end
			isWritten = end > page
		}
	}
	return unused/diskSegment*diskSegment + unwritten, nil
}

// recordsEnd follows the records of a segment file from an offset, and returns where they end. A reused
// segment has old records after that, whose headers name another segment.
func recordsEnd(name string, end int64) (int64, error) {
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	header, err := unix.Mmap(-1, 0, page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Munmap(header) }()
	field := func(at int) int64 { return int64(binary.LittleEndian.Uint32(header[at:])) }
	for {
		at, err := unix.Seek(fd, end, unix.SEEK_DATA) // deleted records are holes
		if errors.Is(err, unix.ENXIO) {
			return end, nil
		}
		if err != nil {
			return 0, err
		}
		if _, err := unix.Pread(fd, header, at); err != nil {
			return 0, err
		}
		head, payload, segment := field(12), field(24), field(40)
		if string(header[:4]) != "HSR1" || filepath.Base(name) != fmt.Sprintf("seg-%08x", segment) || head == 0 {
			return end, nil
		}
		end = at + head + (payload+page-1)/page*page
	}
}

// fill allocates all the space that the store could use.
func (d *soakDisk) fill() error {
	return d.ioctl(func(fd int) error {
		var st unix.Statfs_t
		if err := unix.Fstatfs(fd, &st); err != nil {
			return err
		}
		if int64(st.Blocks)*st.Bsize > largerDiskSize {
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
	for range 50 {
		if len(segments) == 0 {
			return "", nil
		}
		name := segments[r.IntN(len(segments))]
		where, err := flipIn(name, r)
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
func flipIn(name string, r *rand.Rand) (string, error) {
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
