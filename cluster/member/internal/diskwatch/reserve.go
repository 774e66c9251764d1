package diskwatch

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ReserveFile is the name of the file that holds a directory's reserve. Its contents
// mean nothing.
const ReserveFile = "reserve"

// Space describes the file system of a directory, in bytes.
type Space struct {
	Size, Free uint64
	Missing    uint64 // by how much the reserve is below its full size
}

// margin is the free space around which a file system counts as short or full.
func (s Space) margin() uint64 { return min(s.Size/8, 256<<20) }

// Short reports whether the operator should free some space.
func (s Space) Short() bool { return s.Free < s.Missing+2*s.margin() }

// Full reports whether the remaining space is needed for deletions and compactions.
func (s Space) Full() bool { return s.Free < s.Missing+s.margin()/2 }

// Usage returns the size and the free bytes of the file system that holds dir.
func Usage(dir string) (size, free uint64, _ error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return st.Blocks * uint64(st.Bsize), st.Bavail * uint64(st.Bsize), nil
}

// A Reserve holds disk space in a file, so that no other program can take it, and gives it
// back in portions. It keeps no state but that file. Calls must not overlap.
type Reserve struct {
	Dir   string
	Bytes uint64 // the full size, but at most an eighth of the file system
	Usage func(dir string) (size, free uint64, err error)
}

// Release shrinks the reserve until need bytes are free, or it is empty.
func (r Reserve) Release(need uint64) error {
	_, free, held, err := r.measure()
	if errors.Is(err, fs.ErrNotExist) { // a new node has no directory yet
		return nil
	}
	if err != nil || free >= need || held == 0 {
		return err
	}
	return os.Truncate(r.path(), int64(held-min(held, need-free)))
}

// Adjust refills the reserve as far as space allows. If spend is set, it keeps a quarter
// of the reserve's size free instead, but leaves the last quarter for Release.
func (r Reserve) Adjust(spend bool) (Space, error) {
	size, free, held, err := r.measure()
	if err != nil {
		return Space{}, err
	}
	full, want := min(r.Bytes, size/8), held
	switch quarter := full / 4; {
	case held > full:
		want = full
	case free > 2*quarter:
		want = min(full, held+free-2*quarter)
	case spend && free < quarter && held > quarter:
		want = held - min(held-quarter, quarter-free)
	}
	if want != held {
		if err = r.resize(held, want); err == nil {
			free, held = free+held-want, want
		}
	}
	return Space{Size: size, Free: free, Missing: full - min(full, held)}, err
}

func (r Reserve) path() string { return filepath.Join(r.Dir, ReserveFile) }

func (r Reserve) measure() (size, free, held uint64, err error) {
	switch info, err := os.Stat(r.path()); {
	case err == nil:
		held = uint64(info.Size())
	case !errors.Is(err, fs.ErrNotExist):
		return 0, 0, 0, err
	}
	size, free, err = r.Usage(r.Dir)
	return size, free, held, err
}

// resize changes the size of the file. After an error it has its old size.
func (r Reserve) resize(from, to uint64) error {
	if to < from {
		return os.Truncate(r.path(), int64(to))
	}
	f, err := os.OpenFile(r.path(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if err = allocate(f, int64(from), int64(to)); err != nil {
		err = errors.Join(err, f.Truncate(int64(from)))
	}
	return errors.Join(err, f.Close())
}

// allocate gives a range of a file its blocks.
func allocate(f *os.File, from, to int64) error {
	var st unix.Stat_t
	err := unix.Fallocate(int(f.Fd()), 0, from, to-from)
	if err == nil && unix.Fstat(int(f.Fd()), &st) == nil && st.Blocks*512 >= to {
		return nil
	}
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return &fs.PathError{Op: "fallocate", Path: f.Name(), Err: err}
	}
	// This file system does not preallocate, and it may compress zeros.
	if _, err := io.CopyN(io.NewOffsetWriter(f, from), rand.Reader, to-from); err != nil {
		return err
	}
	return f.Sync()
}
