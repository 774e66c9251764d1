package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A soaker runs one client's part of the soak test until the end file appears. It knows the
// expected value of every byte.
type soaker struct {
	dir, name string
	end       string
	// sparing is for a nearly full cluster. After a crash, removed files keep their space for ten
	// minutes, so a sparing soaker removes large files less often, and publishes less often.
	sparing bool
	failed  atomic.Bool

	mu  sync.Mutex
	out soakReport
}

// soakReport is the report that a soaker prints.
type soakReport struct {
	Calls     map[string]int `json:"calls"`
	Longest   float64        `json:"longest"` // seconds
	LongestAt string         `json:"longest_at"`
	// Rounds is how often the client incremented the shared counter.
	Rounds int `json:"rounds"`
	// Full lists the times of ENOSPC errors, in nanoseconds of Unix time.
	Full []int64 `json:"full"`
	// Gone lists the open files of other clients that could not be read to the end after their
	// owners removed them.
	Gone []string `json:"gone"`
	// Files maps the relative path of each of the client's files to its SHA-256 sum.
	Files map[string]string `json:"files"`
}

// soak repeatedly changes files in the subdirectories a and b of dir, reads the files that
// clients publish in pub, and increments the counter in the file count. No call may fail except
// with ENOSPC, and such a call must not lose existing data.
func soak(dir, name string, seed int, end string, sparing bool) error {
	s := &soaker{dir: dir, name: name, end: end, sparing: sparing}
	s.out = soakReport{Calls: map[string]int{}, Files: map[string]string{}}
	var workers []func() error
	for i, subdir := range []string{"a", "a", "b", "b"} {
		k := &keeper{
			s: s, dir: filepath.Join(dir, subdir, fmt.Sprintf("%s-%d", name, i)), largest: 2 << 20,
			r: rand.New(rand.NewPCG(uint64(seed), uint64(i))),
		}
		if i%2 == 1 {
			k.largest = 9 << 20 // a long stream of several blobs, large enough for pNFS
		}
		workers = append(workers, k.run)
	}
	p := &publisher{s: s, dir: filepath.Join(dir, "pub"), seed: seed * 1_000_000, r: rand.New(rand.NewPCG(uint64(seed), 99))}
	workers = append(workers, p.run, s.add, s.forget)
	err := parallel(len(workers), func(i int) error {
		err := workers[i]()
		if err != nil {
			s.failed.Store(true)
		}
		return err
	})
	text, jsonErr := json.Marshal(&s.out)
	fmt.Println(string(text))
	return errors.Join(err, jsonErr)
}

// over reports whether the workload should stop.
func (s *soaker) over() bool {
	_, err := os.Stat(s.end)
	return err == nil || s.failed.Load()
}

// call makes one call, and notes how long it took.
func (s *soaker) call(what, file string, do func() error) error {
	began := time.Now()
	err := do()
	took := time.Since(began).Seconds()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out.Calls[what]++
	if took > s.out.Longest {
		s.out.Longest, s.out.LongestAt = took, fmt.Sprintf("%s, from %s", what, began.UTC().Format("15:04:05.000"))
	}
	if errors.Is(err, syscall.ENOSPC) {
		s.out.Full = append(s.out.Full, time.Now().UnixNano())
	}
	if err != nil {
		return fmt.Errorf("%s: %s %s, from %s, after %.1f s: %w", s.name, what, file, began.UTC().Format("15:04:05.000"), took, err)
	}
	return nil
}

// forget periodically drops the kernel's caches, so that reads reach the servers.
func (s *soaker) forget() error {
	for !s.over() {
		if err := dropCaches(); err != nil {
			return err
		}
		time.Sleep(3 * time.Second)
	}
	return nil
}

// add repeatedly increments the shared counter under a lock.
func (s *soaker) add() error {
	file := filepath.Join(s.dir, "count")
	for !s.over() {
		if err := s.call("add", file, func() error { return count(file, 1) }); err != nil {
			return err
		}
		s.mu.Lock()
		s.out.Rounds++
		s.mu.Unlock()
		time.Sleep(500 * time.Millisecond)
	}
	return nil
}

// A keeper changes the files in its own directory and tracks their expected contents.
type keeper struct {
	s       *soaker
	dir     string
	r       *rand.Rand
	largest int
	files   []*kept
	next    int
	// owed is when the files that were removed so far are paid for at sparingRate.
	owed time.Time
}

type kept struct {
	path string
	data []byte
}

// The limits on a keeper's files.
const (
	keptFiles = 12
	keptBytes = 12 << 20
)

// sparingRate is how many bytes a sparing keeper may remove in a second, on average.
const sparingRate = 8 << 10

func (k *keeper) run() error {
	if err := k.s.call("mkdir", k.dir, func() error { return os.Mkdir(k.dir, 0o755) }); err != nil {
		return err
	}
	for !k.s.over() {
		if err := k.step(); err != nil {
			return err
		}
		time.Sleep(time.Duration(20+k.r.IntN(120)) * time.Millisecond)
	}
	if k.s.failed.Load() {
		return nil
	}
	if err := dropCaches(); err != nil {
		return err
	}
	for _, f := range k.files {
		if err := k.verify(f); err != nil {
			return err
		}
		sum := sha256.Sum256(f.data)
		k.s.file(f.path, hex.EncodeToString(sum[:]))
	}
	return nil
}

// file notes the sum of a file that is to be verified by another client.
func (s *soaker) file(path, sum string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out.Files[strings.TrimPrefix(path, s.dir+"/")] = sum
}

// step performs one random operation.
func (k *keeper) step() error {
	bytes := 0
	for _, f := range k.files {
		bytes += len(f.data)
	}
	what := k.r.IntN(100)
	if len(k.files) >= keptFiles || bytes > keptBytes {
		what = 90 + k.r.IntN(10) // remove one
		if k.mustSpare() {
			what = 20 + k.r.IntN(70) // neither add nor remove one
		}
	}
	if len(k.files) < 2 || what < 20 {
		return k.create()
	}
	i := k.r.IntN(len(k.files))
	f := k.files[i]
	switch {
	case what < 40:
		off, n := k.part(f, 128<<10)
		return k.change("overwrite", f, off, k.bytes(n))
	case what < 50:
		return k.change("append", f, len(f.data), k.bytes(1+k.r.IntN(64<<10)))
	case what < 57:
		return k.truncate(f)
	case what < 63:
		return k.rename(i)
	case what < 90 || k.mustSpare():
		return k.verify(f)
	default:
		return k.remove(i)
	}
}

// part returns a part of a file, of at most n bytes.
func (k *keeper) part(f *kept, n int) (off, length int) {
	if len(f.data) == 0 {
		return 0, 1
	}
	off = k.r.IntN(len(f.data))
	return off, 1 + k.r.IntN(min(n, len(f.data)-off))
}

func (k *keeper) bytes(n int) []byte {
	b := make([]byte, n)
	_, _ = io.ReadFull(newContent(int(k.r.Int64())), b)
	return b
}

func (k *keeper) name() string {
	k.next++
	return filepath.Join(k.dir, fmt.Sprintf("f%06d", k.next))
}

func (k *keeper) create() error {
	size := 0
	switch p := k.r.IntN(100); {
	case p < 25:
		size = k.r.IntN(1 << 10)
	case p < 55:
		size = k.r.IntN(16 << 10)
	case p < 90:
		size = k.r.IntN(256 << 10)
	default:
		size = k.r.IntN(k.largest)
	}
	f := &kept{path: k.name()}
	k.files = append(k.files, f)
	return k.change("write", f, 0, k.bytes(size))
}

// change writes data to a file at off and closes it, usually after an fsync. After ENOSPC, each
// byte must have its old or its new value. The file is then removed, which must work on a full
// volume.
func (k *keeper) change(what string, f *kept, off int, data []byte) error {
	now := slices.Clone(f.data)
	now = append(now, make([]byte, max(0, off+len(data)-len(now)))...)
	copy(now[off:], data)
	err := k.write(what, f.path, off, data)
	switch {
	case err == nil:
		f.data = now
		return nil
	case !errors.Is(err, syscall.ENOSPC):
		return err
	}
	var got []byte
	if err := k.s.call("read after ENOSPC", f.path, func() (err error) { got, err = os.ReadFile(f.path); return err }); err != nil {
		return err
	}
	if len(got) < len(f.data) || len(got) > len(now) {
		return fmt.Errorf("%s: %s has %d bytes after ENOSPC; it had %d, and was to have %d", k.s.name, f.path, len(got), len(f.data), len(now))
	}
	for i, b := range got {
		before := byte(0)
		if i < len(f.data) {
			before = f.data[i]
		}
		if b != now[i] && b != before {
			return fmt.Errorf("%s: byte %d of %s is neither what it was nor what it was to be, after ENOSPC at %d, %d bytes", k.s.name, i, f.path, off, len(data))
		}
	}
	if err := k.remove(slices.Index(k.files, f)); err != nil {
		return err
	}
	time.Sleep(200 * time.Millisecond)
	return nil
}

func (k *keeper) write(what, path string, off int, data []byte) error {
	var f *os.File
	if err := k.s.call("open", path, func() (err error) { f, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644); return err }); err != nil {
		return err
	}
	var errs []error
	for len(data) > 0 && errs == nil {
		n := min(len(data), 1+k.r.IntN(256<<10))
		if err := k.s.call(what, path, func() error { _, err := f.WriteAt(data[:n], int64(off)); return err }); err != nil {
			errs = append(errs, err)
		}
		off, data = off+n, data[n:]
	}
	if errs == nil && k.r.IntN(3) > 0 {
		if err := k.s.call("fsync", path, f.Sync); err != nil {
			errs = append(errs, err)
		}
	}
	if err := k.s.call("close", path, f.Close); err != nil {
		errs = append(errs, err)
	}
	return worst(errs)
}

// worst returns an error that is not ENOSPC if there is one.
func worst(errs []error) error {
	for _, err := range errs {
		if !errors.Is(err, syscall.ENOSPC) {
			return err
		}
	}
	if len(errs) > 0 {
		return errs[0]
	}
	return nil
}

func (k *keeper) truncate(f *kept) error {
	n := k.r.IntN(len(f.data) + 20<<10)
	if err := k.s.call("truncate", f.path, func() error { return os.Truncate(f.path, int64(n)) }); err != nil {
		return err
	}
	f.data = append(slices.Clone(f.data[:min(n, len(f.data))]), make([]byte, max(0, n-len(f.data)))...)
	return nil
}

// rename gives a file a new name, or renames it over another file.
func (k *keeper) rename(i int) error {
	f, to := k.files[i], ""
	j := k.r.IntN(len(k.files))
	if j != i && k.r.IntN(2) == 0 && !k.mustSpare() {
		to = k.files[j].path
		k.charge(k.files[j])
	} else {
		j, to = -1, k.name()
	}
	if err := k.s.call("rename", f.path, func() error { return os.Rename(f.path, to) }); err != nil {
		return err
	}
	f.path = to
	if j >= 0 {
		k.files = slices.Delete(k.files, j, j+1)
	}
	return nil
}

func (k *keeper) remove(i int) error {
	f := k.files[i]
	k.files = slices.Delete(k.files, i, i+1)
	k.charge(f)
	return k.s.call("remove", f.path, func() error { return os.Remove(f.path) })
}

// charge counts a file that is about to lose its name against sparingRate.
func (k *keeper) charge(f *kept) {
	if now := time.Now(); k.owed.Before(now) {
		k.owed = now
	}
	k.owed = k.owed.Add(time.Duration(len(f.data)) * time.Second / sparingRate)
}

// mustSpare reports whether the keeper may remove no file at the moment.
func (k *keeper) mustSpare() bool { return k.s.sparing && time.Now().Before(k.owed) }

// verify reads a file and checks its content.
func (k *keeper) verify(f *kept) error {
	var got []byte
	if err := k.s.call("read", f.path, func() (err error) { got, err = os.ReadFile(f.path); return err }); err != nil {
		return err
	}
	return k.s.compare(f.path, got, f.data)
}

// compare returns an error that describes how a file differs from its expected content.
func (s *soaker) compare(path string, got, want []byte) error {
	if string(got) == string(want) {
		return nil
	}
	if len(got) != len(want) {
		return fmt.Errorf("%s: %s has %d bytes, and must have %d (%s)", s.name, path, len(got), len(want), time.Now().UTC().Format("15:04:05.000"))
	}
	first, last, zeros, n := -1, 0, 0, 0
	for i := range got {
		if got[i] == want[i] {
			continue
		}
		if first < 0 {
			first = i
		}
		last = i
		if n++; got[i] == 0 {
			zeros++
		}
	}
	return fmt.Errorf("%s: WRONG DATA: %d bytes of the %d of %s differ, from %d to %d, %d of them are zeros (%s)",
		s.name, n, len(got), path, first, last, zeros, time.Now().UTC().Format("15:04:05.000"))
}

// A publisher creates files for other clients to read, and reads theirs. A file's name
// determines its content.
type publisher struct {
	s    *soaker
	dir  string
	seed int
	r    *rand.Rand
	mine []string
}

// published is the number of published files that each client keeps.
const published = 30

func (p *publisher) run() error {
	reads := 3
	if p.s.sparing {
		reads = 48
	}
	for !p.s.over() {
		if err := p.publish(); err != nil {
			return err
		}
		for range reads {
			if err := p.read(); err != nil {
				return err
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	if p.s.failed.Load() {
		return nil
	}
	for _, path := range p.mine {
		sum := sha256.Sum256(contentOf(path))
		p.s.file(path, hex.EncodeToString(sum[:]))
	}
	return nil
}

// contentOf returns the expected content of a published file.
func contentOf(path string) []byte {
	_, text, _ := strings.Cut(filepath.Base(path), "-")
	seed, err := strconv.Atoi(text)
	if err != nil {
		return nil
	}
	data := make([]byte, sizeOf(seed))
	_, _ = io.ReadFull(newContent(seed), data)
	return data
}

func (p *publisher) publish() error {
	p.seed++
	path := filepath.Join(p.dir, fmt.Sprintf("%s-%d", p.s.name, p.seed))
	part := filepath.Join(p.dir, fmt.Sprintf(".%s-%d", p.s.name, p.seed))
	switch err := p.s.call("publish", part, func() error { return writeWhole(part, p.seed) }); {
	case errors.Is(err, syscall.ENOSPC):
		return p.s.call("remove", part, func() error { return os.Remove(part) })
	case err != nil:
		return err
	}
	if err := p.s.call("rename", part, func() error { return os.Rename(part, path) }); err != nil {
		return err
	}
	if p.mine = append(p.mine, path); len(p.mine) <= published {
		return nil
	}
	path, p.mine = p.mine[0], p.mine[1:]
	return p.s.call("remove", path, func() error { return os.Remove(path) })
}

// read verifies a random published file. Its owner may remove it meanwhile.
func (p *publisher) read() error {
	var entries []os.DirEntry
	if err := p.s.call("list", p.dir, func() (err error) { entries, err = os.ReadDir(p.dir); return err }); err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") })
	if len(entries) == 0 {
		return nil
	}
	path := filepath.Join(p.dir, entries[p.r.IntN(len(entries))].Name())
	var f *os.File
	err := p.s.call("open", path, func() (err error) {
		if f, err = os.Open(path); errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESTALE) {
			err = nil
		}
		return err
	})
	if err != nil || f == nil {
		return err
	}
	defer f.Close()
	var got []byte
	err = p.s.call("read of another's", path, func() (err error) { got, err = io.ReadAll(f); return err })
	if _, there := os.Stat(path); errors.Is(err, syscall.ESTALE) && errors.Is(there, os.ErrNotExist) {
		p.s.mu.Lock()
		defer p.s.mu.Unlock()
		p.s.out.Gone = append(p.s.out.Gone, err.Error())
		return nil
	}
	if err != nil {
		return err
	}
	return p.s.compare(path, got, contentOf(path))
}
