package accesslog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/fsync"
)

const (
	// fileShare is the number of full files that make up the log's size.
	fileShare = 16
	// A user can add 1/userShare of the log's size to its common files in each sharePeriod. The user's
	// further records go to the busy files, which get the rest of the size, and at least 1/busyShare.
	userShare   = 64
	busyShare   = 8
	sharePeriod = 24 * time.Hour
	maxUsers    = 100_000 // in one period
	// The log uses at most 1/spareShare of the spared disk, and nothing of its last spareBytes,
	// which is twice the free space at which health warns of a full node.data.
	spareShare = 10
	spareBytes = 1 << 30

	// The directory and the free space are examined again after this time or number of bytes.
	examineAfter = time.Second
	examineBytes = 1 << 20
)

var errNoRoom = errors.New("the disk of node.data is nearly full")

// files is the output of a Log. It appends to the file with the highest number, and never
// renames or truncates one, so that a log shipper can follow them by name.
type files struct {
	dir, prefix string
	size        int64
	spare       string
	space       func(dir string) (capacity, free int64, err error)
	open        func(path string) (*os.File, error) // for a search
	// Of the two parts of a log with shares, each points to the other.
	common, busy *files

	current  *os.File // nil: the next write examines the directory
	room     int64    // bytes that may be written before that is done again
	examined time.Time
	allowed  int64 // the result of allowedSize at that time

	mu       sync.Mutex
	unsynced []string
}

func newFiles(c Config) *files {
	return &files{dir: c.Dir, prefix: "access-" + string(c.Node) + "-", size: c.Size, spare: c.Spare, space: diskSpace, open: os.Open}
}

func diskSpace(dir string) (capacity, free int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(st.Blocks) * int64(st.Bsize), int64(st.Bavail) * int64(st.Bsize), nil
}

// A file is a part of the log.
type file struct {
	number uint64 // from 1
	size   int64
}

func (f *files) path(number uint64) string {
	return filepath.Join(f.dir, fmt.Sprintf("%s%08d.log", f.prefix, number))
}

// list returns the log's files, oldest first.
func (f *files) list() (list []file, _ error) {
	entries, err := os.ReadDir(f.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		number, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(e.Name(), f.prefix), ".log"), 10, 63)
		if err != nil || e.Name() != filepath.Base(f.path(number)) {
			continue
		}
		if info, err := e.Info(); err == nil {
			list = append(list, file{number, info.Size()})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	slices.SortFunc(list, func(a, b file) int { return int(a.number) - int(b.number) })
	return list, nil
}

func (f *files) write(lines []byte) (n int, err error) {
	for n < len(lines) {
		rest := lines[n:]
		first := int64(bytes.IndexByte(rest, '\n') + 1)
		if f.current == nil || f.room < first || time.Since(f.examined) >= examineAfter {
			if err := f.examine(first); err != nil {
				return n, err
			}
		}
		if int64(len(rest)) > f.room {
			rest = rest[:bytes.LastIndexByte(rest[:f.room], '\n')+1]
		}
		wrote, err := f.current.Write(rest)
		f.markUnsynced(f.current.Name())
		n += wrote
		f.room -= int64(wrote)
		if err != nil {
			f.close()
			return n, err
		}
	}
	return n, nil
}

// examine opens the file for a line of the given length, and deletes the files that no longer fit.
// It keeps no state of its own, so it also notices what other programs have done to the directory.
func (f *files) examine(line int64) error {
	f.close()
	if err := os.Mkdir(f.dir, 0o750); err == nil {
		f.markUnsynced(filepath.Dir(f.dir))
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	size, err := f.allowedSize()
	if err != nil {
		return err
	}
	f.allowed = size
	if f.busy != nil {
		size -= size / busyShare
	} else if f.common != nil {
		size = max(size-f.common.stored(), size/busyShare)
	}
	list, err := f.list()
	if err != nil {
		return err
	}
	fileSize := max(size/fileShare, line+1) // with room to end a torn line
	if len(list) == 0 {
		list = append(list, file{number: 1})
	} else if last := list[len(list)-1]; last.size+line+1 > fileSize {
		list = append(list, file{number: last.number + 1})
	}
	newest := list[len(list)-1]
	if err := f.trim(list, size-fileSize); err != nil {
		return err
	}
	if f.busy != nil {
		list, _ := f.busy.list() // it has the same directory
		if err := f.busy.trim(list, f.allowed-f.stored()-f.allowed/fileShare); err != nil {
			return err
		}
	}
	if f.current, err = openToAppend(f.path(newest.number), newest.size); err != nil {
		return err
	}
	if newest.size == 0 {
		f.markUnsynced(f.dir)
	}
	f.room, f.examined = min(fileSize-newest.size-1, max(examineBytes, line)), time.Now()
	return nil
}

// trim deletes the oldest files of a list until those before the last one fit into room.
func (f *files) trim(list []file, room int64) error {
	for _, old := range slices.Backward(list[:max(len(list)-1, 0)]) {
		if room -= old.size; room >= 0 {
			continue
		}
		if err := os.Remove(f.path(old.number)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// stored returns the bytes in the files. The next write reports a directory that cannot be read.
func (f *files) stored() (total int64) {
	list, _ := f.list()
	for _, x := range list {
		total += x.size
	}
	return total
}

// allowedSize returns the size that the log may have, or errNoRoom if it must not grow.
func (f *files) allowedSize() (int64, error) {
	var own, spared unix.Stat_t
	if unix.Stat(f.dir, &own) == nil && unix.Stat(f.spare, &spared) == nil && own.Dev != spared.Dev {
		return f.size, nil
	}
	capacity, free, err := f.space(f.dir)
	switch {
	case err != nil:
		return 0, err
	case free < min(spareBytes, capacity/2):
		return 0, errNoRoom
	}
	return min(f.size, capacity/spareShare), nil
}

// openToAppend opens a file of a known size. It ends a torn last line, which would otherwise damage the next one.
func openToAppend(path string, size int64) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil || size == 0 {
		return file, err
	}
	var last [1]byte
	if _, err = file.ReadAt(last[:], size-1); err == nil && last[0] != '\n' {
		_, err = file.WriteString("\n")
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

func (f *files) markUnsynced(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Contains(f.unsynced, path) {
		f.unsynced = append(f.unsynced, path)
	}
}

// sync opens the files again, so that it shares no descriptor with write. Linux reports a failed
// write-back to a new descriptor too, if no other one has seen it.
func (f *files) sync() (failed error) {
	f.mu.Lock()
	paths := f.unsynced
	f.unsynced = nil
	f.mu.Unlock()
	for _, path := range paths {
		if err := syncPath(path); !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func syncPath(path string) error {
	if filepath.Ext(path) != ".log" {
		return fsync.Dir(path)
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func (f *files) close() {
	if f.current != nil {
		_ = f.current.Close() // sync reports what has not reached the disk
		f.current = nil
	}
}

// shares is the output that keeps a busy user from pushing out the records of others.
type shares struct {
	common, busy *files
	used         map[string]int64 // bytes, by the text of the user id
	since        time.Time
}

func newShares(c Config) *shares {
	s := &shares{common: newFiles(c), busy: newFiles(c)}
	s.busy.prefix += "busy+"
	s.common.busy, s.busy.common = s.busy, s.common
	return s
}

func (s *shares) write(lines []byte) (n int, err error) {
	if time.Since(s.since) >= sharePeriod || len(s.used) > maxUsers {
		s.used, s.since = map[string]int64{}, time.Now()
	}
	to, end := s.common, 0
	for line := range bytes.Lines(lines) {
		if next := s.charge(line); next != to {
			wrote, err := to.write(lines[n:end])
			if n += wrote; err != nil {
				return n, err
			}
			to = next
		}
		end += len(line)
	}
	wrote, err := to.write(lines[n:])
	return n + wrote, err
}

// charge adds a line to its user's share, and returns the files for it.
func (s *shares) charge(line []byte) *files {
	_, rest, _ := bytes.Cut(line, []byte(`"uid":`))
	uid, _, _ := bytes.Cut(rest, []byte(","))
	if s.used[string(uid)] > cmp.Or(s.common.allowed, s.common.size)/userShare {
		return s.busy
	}
	s.used[string(uid)] += int64(len(line))
	return s.common
}

func (s *shares) sync() error { return errors.Join(s.common.sync(), s.busy.sync()) }

func (s *shares) close() {
	s.common.close()
	s.busy.close()
}
