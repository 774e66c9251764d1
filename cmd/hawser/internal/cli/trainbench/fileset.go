package trainbench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	chunkSize     = 1 << 20
	patternPeriod = 4<<20 + 15 // a prime, so that misplaced blocks fail verification
)

// pattern is the incompressible content of all files. Prepared datasets depend on it.
var pattern = sync.OnceValue(func() []byte {
	p := make([]byte, patternPeriod+chunkSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p[:patternPeriod]) // never fails
	copy(p[patternPeriod:], p)
	return p
})

// content returns up to n bytes, and at most a chunk, of a file. They are read-only.
func content(file int, off, n int64) []byte {
	return pattern()[(int64(file)*1_000_003+off)%patternPeriod:][:min(n, chunkSize)]
}

// A fileSet is the equally sized files of one workload.
type fileSet struct {
	count    int
	size     int64
	readSize int
	path     func(file int) string
}

// fileSet returns the files of a dataset workload under root.
func (l Layout) fileSet(root, workload string) fileSet {
	return l.fileSetIn(filepath.Join(root, workload), workload)
}

// fileSetIn returns the files of a dataset workload whose own directory is dir.
func (l Layout) fileSetIn(dir, workload string) fileSet {
	s := fileSet{count: l.Files, size: int64(l.SampleSize), readSize: l.SampleSize}
	switch workload {
	case filesWorkload, imageWorkload:
		dirs := (l.Files + 999) / 1000
		s.path = func(i int) string { return fmt.Sprintf("%s/%d/%d.bin", dir, i%dirs, i) }
	case shardsWorkload:
		s.count, s.size = l.Shards, (l.ShardSize+s.size-1)/s.size*s.size
		s.path = func(i int) string { return fmt.Sprintf("%s/%d.bin", dir, i) }
	case treeWorkload:
		const filesPerLeaf = 10
		fanout := 2
		for math.Pow(float64(fanout), float64(l.Depth))*filesPerLeaf < float64(l.Files) {
			fanout++
		}
		s.path = func(i int) string {
			path, leaf := dir, i/filesPerLeaf
			for range l.Depth {
				path += "/" + strconv.Itoa(leaf%fanout)
				leaf /= fanout
			}
			return fmt.Sprintf("%s/%d.bin", path, i)
		}
	}
	return s
}

// write stores a file durably at path and drops it from the page cache.
func (s fileSet) write(ctx context.Context, file int, path string) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	for off := int64(0); off < s.size; off += chunkSize {
		if _, err := f.Write(content(file, off, s.size-off)); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	if err := f.Sync(); err != nil {
		return err
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // only advice
	return nil
}

// read reads and verifies a file, one buffer at a time. It calls next after each buffer,
// but closes the file before the last call, so that latencies include open and close.
func (s fileSet) read(file int, buf []byte, direct bool, next func() error) error {
	f, err := openForReading(s.path(file), direct)
	if err != nil {
		return err
	}
	defer f.Close()
	for off := int64(0); off < s.size; {
		data := buf[:min(int64(len(buf)), s.size-off)]
		if _, err := f.ReadAt(data, off); errors.Is(err, io.EOF) {
			return fmt.Errorf("%s is shorter than %d bytes", f.Name(), s.size)
		} else if err != nil {
			return err
		}
		for len(data) > 0 {
			want := content(file, off, int64(len(data)))
			if !bytes.HasPrefix(data, want) {
				return fmt.Errorf("%s has wrong data in the %d bytes at offset %d", f.Name(), len(want), off)
			}
			data, off = data[len(want):], off+int64(len(want))
		}
		if off == s.size {
			_ = f.Close() // read-only
		}
		if err := next(); err != nil {
			return err
		}
	}
	return nil
}

// openForReading avoids the system calls with which os.Open tries to make a file pollable.
func openForReading(path string, direct bool) (*os.File, error) {
	flags := unix.O_RDONLY | unix.O_CLOEXEC
	if direct {
		flags |= unix.O_DIRECT
	}
	for {
		fd, err := unix.Open(path, flags, 0)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		}
		if err != unix.EINTR {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}
	}
}
