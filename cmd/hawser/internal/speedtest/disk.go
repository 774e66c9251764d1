package speedtest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/datastore/bufpool"
)

const (
	// diskTime limits each of the three phases of a disk's test.
	diskTime  = time.Second
	syncBytes = 4096
)

// A DiskSpeed is the result of a disk's test. The rates are in 10^6 bytes per second.
type DiskSpeed struct {
	Write float64       `json:"write_megabytes_per_second"` // with a sync after each request
	Read  float64       `json:"read_megabytes_per_second"`
	Sync  time.Duration `json:"sync_ns"` // see MedianSync
}

// Disk measures the disk of a directory with a temporary file of about the given bytes, or fewer. keep returns
// the bytes that must stay free on a file system of some size. Disk writes nothing unless twice its
// file fits beside those, because the node goes on writing too.
func Disk(ctx context.Context, dir string, bytes int64, keep func(size uint64) uint64) (DiskSpeed, error) {
	bytes = limitBytes(bytes)
	var space unix.Statfs_t
	if err := unix.Statfs(dir, &space); err != nil {
		return DiskSpeed{}, err
	}
	free := space.Bavail * uint64(space.Bsize)
	need := keep(space.Blocks*uint64(space.Bsize)) + 2*uint64(bytes)
	if free < need {
		return DiskSpeed{}, fmt.Errorf("it has %s free, and the test runs only with %s or more",
			humanize.IBytes(free), humanize.IBytes(need))
	}
	file, err := TempFile(dir)
	if err != nil {
		return DiskSpeed{}, err
	}
	defer func() { _ = file.Close() }() // its data is not needed
	return measureFile(ctx, file, bytes)
}

func measureFile(ctx context.Context, file *os.File, bytes int64) (speed DiskSpeed, err error) {
	speed.Sync, err = MedianSync(file)
	if err != nil {
		return speed, err
	}
	// Stored data bypasses the page cache too. Where the file system refuses that, the
	// syncs and the advice below still make every request reach the disk.
	fd := int(file.Fd())
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
	buffer := bufpool.Get(int(min(bytes, maxRequest)))
	defer buffer.Release()
	rand.Read(buffer.B) // the disk may compress

	var written int64
	writes := transfer{bytes: bytes, duration: diskTime, latency: speed.Sync}
	speed.Write, written, err = writes.run(ctx, func(offset, size int64) error {
		if _, err := file.WriteAt(buffer.B[:size], offset); err != nil {
			return errors.Unwrap(err) // without the file's name
		}
		return unix.Fdatasync(fd)
	})
	if err != nil {
		return speed, err
	}

	_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)
	reads := transfer{bytes: written, duration: diskTime, latency: speed.Sync}
	speed.Read, _, err = reads.run(ctx, func(offset, size int64) error {
		_, err := file.ReadAt(buffer.B[:size], offset)
		return err
	})
	return speed, err
}

// TempFile creates a file without a name in dir, so that its space returns even after a crash. On a file
// system without O_TMPFILE, unlike ext4 and XFS, the file has a name for a moment, while it is empty.
// The errors do not name the file.
func TempFile(dir string) (*os.File, error) {
	file, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return file, errors.Unwrap(err)
	}
	file, err = os.CreateTemp(dir, ".hawser-write-test-*")
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if err := os.Remove(file.Name()); err != nil {
		_ = file.Close() // it is empty
		return nil, errors.Unwrap(err)
	}
	return file, nil
}

// MedianSync times small synced appends, like those of a Raft log.
func MedianSync(file *os.File) (time.Duration, error) {
	block := make([]byte, syncBytes)
	rand.Read(block)
	times, err := latencies(diskTime, func() error {
		if _, err := file.Write(block); err != nil {
			return errors.Unwrap(err) // without the file's name
		}
		return unix.Fdatasync(int(file.Fd()))
	})
	if err != nil {
		return 0, err
	}
	return times[len(times)/2], nil
}
