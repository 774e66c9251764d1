package statetest

import (
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A BadDisk is the machine's file system with ranges that cannot be read. A range belongs to a file and
// not to its name, as a bad sector does.
type BadDisk struct {
	vfs.FS
	bad atomic.Pointer[[]badRange]
}

type badRange struct {
	file     fs.FileInfo
	from, to int64
}

// NewBadDisk returns a disk that works so far.
func NewBadDisk() *BadDisk {
	d := &BadDisk{FS: vfs.Default}
	d.Repair()
	return d
}

// Repair makes all files readable.
func (d *BadDisk) Repair() { d.bad.Store(new([]badRange)) }

// FailSector makes the middle of the state's largest table unreadable. The node may be running.
func (d *BadDisk) FailSector(t *testing.T, dir string) {
	t.Helper()
	table := slices.MaxFunc(stateFiles(t, dir, "*.sst"), func(a, b fs.FileInfo) int { return int(a.Size() - b.Size()) })
	d.bad.Store(&[]badRange{{table, table.Size() / 2, table.Size()/2 + 512}})
}

// FailFiles makes all present files of the state unreadable.
func (d *BadDisk) FailFiles(t *testing.T, dir string) {
	t.Helper()
	var bad []badRange
	for _, file := range stateFiles(t, dir, "*") {
		bad = append(bad, badRange{file, 0, math.MaxInt64})
	}
	d.bad.Store(&bad)
}

func stateFiles(t *testing.T, dir, pattern string) (files []fs.FileInfo) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(newest(t, dir, "state-*"), pattern))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil { // a compaction may have removed it
			files = append(files, info)
		}
	}
	if len(files) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return files
}

// Open implements vfs.FS.
func (d *BadDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	f, err := d.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return badFile{f, d, name, info}, nil
}

type badFile struct {
	vfs.File
	disk *BadDisk
	name string
	info fs.FileInfo
}

// Read implements vfs.File. It fails if any part of the file is unreadable.
func (f badFile) Read(p []byte) (int, error) {
	if err := f.check(0, math.MaxInt64); err != nil {
		return 0, err
	}
	return f.File.Read(p)
}

// ReadAt implements vfs.File.
func (f badFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.check(off, off+int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f badFile) check(from, to int64) error {
	for _, bad := range *f.disk.bad.Load() {
		if os.SameFile(bad.file, f.info) && from < bad.to && bad.from < to {
			return &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
		}
	}
	return nil
}

// Fill stores 256 KiB that only a scan reads, so that they are not cached. They are the same in each call.
func Fill(t *testing.T, dir string) {
	t.Helper()
	random, records := rand.NewChaCha8([32]byte{}), map[string]string{}
	for i := range 256 {
		value := make([]byte, 1<<10)
		_, _ = random.Read(value) // never fails
		records[fmt.Sprintf("\xfefill%03d", i)] = string(value)
	}
	Set(t, dir, records)
}
