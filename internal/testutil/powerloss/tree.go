package powerloss

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// sector is the unit in which an unsynced write survives or is lost.
const sector = 512

// An inode is the durable state of a file or directory.
type inode struct {
	file    *os.File // keeps the number from being reused; nil once the inode is deleted
	number  uint64
	entries map[string]*inode // nil for a file
	data    []byte
	size    int64 // zeros follow data up to here
}

// A tree is the durable state of a directory and all that is below it.
type tree struct {
	root   *inode
	inodes map[uint64]*inode
}

// readTree returns a tree in which all of dir is durable.
func readTree(dir string) (*tree, error) {
	t := &tree{inodes: map[uint64]*inode{}}
	var err error
	if t.root, err = t.open(dir); err == nil {
		err = t.root.walk(t.record)
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *tree) close() {
	for _, n := range t.inodes {
		t.forget(n)
	}
}

func (t *tree) forget(n *inode) {
	_ = n.file.Close() // it was only read
	n.file = nil
	delete(t.inodes, n.number)
}

// open returns the inode at a path. A new one is empty.
func (t *tree) open(path string) (*inode, error) {
	var st unix.Stat_t
	if unix.Stat(path, &st) == nil && t.inodes[st.Ino] != nil {
		return t.inodes[st.Ino], nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if n := t.inodes[st.Ino]; n != nil { // it was renamed to path just now
		return n, f.Close()
	}
	n := &inode{file: f, number: st.Ino}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		n.entries = map[string]*inode{}
	}
	t.inodes[n.number] = n
	return n, nil
}

// sync makes the current state of the inode at a path durable.
func (t *tree) sync(path string) error {
	n, err := t.open(path)
	if err != nil {
		return err
	}
	err = t.record(n)
	t.forgetIfDeleted(n)
	return err
}

func (t *tree) forgetIfDeleted(n *inode) {
	var st unix.Stat_t
	if n.file != nil && unix.Fstat(int(n.file.Fd()), &st) == nil && st.Nlink == 0 {
		t.forget(n)
	}
}

// record makes the current contents of a file or the current names in a directory durable.
func (t *tree) record(n *inode) (err error) {
	if n.entries != nil {
		return t.list(n)
	}
	n.data, n.size, err = readUsed(n.file, n.data)
	return err
}

// list makes the current names in a directory durable. It ignores a file.
func (t *tree) list(n *inode) error {
	if n.entries == nil || n.file == nil {
		return nil
	}
	dir := "/proc/self/fd/" + strconv.Itoa(int(n.file.Fd()))
	found, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a deleted directory is empty
		return err
	}
	entries := map[string]*inode{}
	for _, e := range found {
		entries[e.Name()], err = t.open(dir + "/" + e.Name())
		if errors.Is(err, fs.ErrNotExist) { // it may have a new name, which the list lacks
			return t.list(n)
		}
		if err != nil {
			return err
		}
	}
	for name, old := range n.entries {
		if entries[name] != old {
			t.forgetIfDeleted(old)
		}
	}
	n.entries = entries
	return nil
}

// readUsed reads a file into buf, without a hole at its end, and also returns its size.
func readUsed(f *os.File, buf []byte) (data []byte, size int64, err error) {
	if size, err = f.Seek(0, io.SeekEnd); err != nil {
		return nil, 0, err
	}
	used := size
	if hole, err := f.Seek(0, unix.SEEK_HOLE); err == nil {
		if _, err := f.Seek(hole, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			used = hole
		}
	}
	data = slices.Grow(buf[:0], int(used))[:used]
	n, err := f.ReadAt(data, 0)
	if errors.Is(err, io.EOF) { // it was truncated meanwhile
		return data[:n], int64(n), nil
	}
	return data, size, err
}

// walk visits an inode, and then all that is below it.
func (n *inode) walk(visit func(*inode) error) error {
	err := visit(n)
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		err = errors.Join(err, n.entries[name].walk(visit))
	}
	return err
}

// tear makes a random half of the sectors of a file durable. It ignores a directory.
func (n *inode) tear(rng *rand.Rand) error {
	if n.entries != nil || n.file == nil {
		return nil
	}
	now, _, err := readUsed(n.file, nil)
	for at := 0; at < len(now); at += sector {
		if end := min(at+sector, len(now)); rng.IntN(2) == 0 {
			n.data = append(n.data, make([]byte, max(0, end-len(n.data)))...)
			copy(n.data[at:], now[at:end])
		}
	}
	n.size = max(n.size, int64(len(n.data)))
	return err
}

// write creates the durable state of an inode at a path.
func (n *inode) write(path string) error {
	if n.entries == nil {
		return errors.Join(os.WriteFile(path, n.data, 0o600), os.Truncate(path, n.size))
	}
	err := os.MkdirAll(path, 0o700)
	for name, child := range n.entries {
		err = errors.Join(err, child.write(filepath.Join(path, name)))
	}
	return err
}
