package disklog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

const (
	testSegment = 4 << 10
	sector      = 512
)

var termKey = []byte("CurrentTerm")

type store interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

type opener func(dir string) (store, error)

func openWAL(dir string) (store, error)  { return OpenWAL(dir, testSegment) }
func openBolt(dir string) (store, error) { return OpenBolt(dir) }

// openReleased opens a WAL with the library that the first release uses.
func openReleased(dir string) (store, error) {
	dir = filepath.Join(dir, WALDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return wal.Open(dir, wal.WithSegmentSize(testSegment), wal.WithLogger(hclog.NewNullLogger()))
}

func forEachStore(t *testing.T, test func(*testing.T, opener)) {
	t.Run("wal", func(t *testing.T) { test(t, openWAL) })
	t.Run("boltdb", func(t *testing.T) { test(t, openBolt) })
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// memoryDir returns a temporary directory, in memory if possible: the tests model
// durability themselves.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "disklog")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

type entry struct{ index, term uint64 }

func (e entry) log() *raft.Log {
	return &raft.Log{Index: e.index, Term: e.term, Data: bytes.Repeat([]byte{byte(e.index), byte(e.term), 'x'}, 230)}
}

// A state is the content of a store.
type state struct {
	entries []entry
	term    uint64
}

func (s state) equal(o state) bool { return s.term == o.term && slices.Equal(s.entries, o.entries) }

// A step is a write and its expected effect.
type step struct {
	run    func(store) error
	effect func(state) state
}

func appending(first, last, term uint64) step {
	var entries []entry
	var logs []*raft.Log
	for i := first; i <= last; i++ {
		entries, logs = append(entries, entry{i, term}), append(logs, entry{i, term}.log())
	}
	return step{
		func(s store) error { return s.StoreLogs(logs) },
		func(s state) state { return state{slices.Concat(s.entries, entries), s.term} },
	}
}

func deleting(low, high uint64) step {
	return step{
		func(s store) error { return s.DeleteRange(low, high) },
		func(s state) state {
			return state{slices.DeleteFunc(slices.Clone(s.entries), func(e entry) bool { return e.index >= low && e.index <= high }), s.term}
		},
	}
}

func settingTerm(term uint64) step {
	return step{
		func(s store) error { return s.SetUint64(termKey, term) },
		func(s state) state { return state{s.entries, term} },
	}
}

// script has every kind of write. Six entries fill a segment.
var script = []step{
	settingTerm(1), appending(1, 2, 1), appending(3, 6, 1), appending(7, 9, 1),
	deleting(9, 9), appending(9, 10, 2), // within the last segment
	settingTerm(3), deleting(5, 10), appending(5, 7, 3), // into a sealed segment
	deleting(1, 2), deleting(3, 5), appending(8, 8, 3),
	deleting(6, 8), appending(50, 51, 3), // as after a snapshot
	appending(52, 54, 3), deleting(50, 53), appending(55, 55, 3), // relocates entry 54
}

var errWrongData = errors.New("wrong data")

func readState(s store) (got state, err error) {
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	got.term, err = s.GetUint64(termKey)
	err = errors.Join(err, err1, err2)
	for i := first; err == nil && i > 0 && i <= last; i++ {
		var l raft.Log
		if err = s.GetLog(i, &l); err == nil && !bytes.Equal(l.Data, entry{i, l.Term}.log().Data) {
			err = fmt.Errorf("%w in entry %d", errWrongData, i)
		}
		got.entries = append(got.entries, entry{l.Index, l.Term})
	}
	return got, err
}

func expect(s store, allowed ...state) (state, error) {
	got, err := readState(s)
	if err == nil && !slices.ContainsFunc(allowed, got.equal) {
		err = fmt.Errorf("got %v, want one of %v", got, allowed)
	}
	return got, err
}

// checkRestart checks that the log in dir opens in an allowed state without a
// recorded loss, and that it accepts and keeps another entry.
func checkRestart(open opener, dir string, allowed ...state) error {
	s, err := open(dir)
	if err != nil {
		return err
	}
	got, err := expect(s, allowed...)
	last, _ := s.LastIndex()
	more := appending(last+1, last+1, 9)
	if err := errors.Join(err, more.run(s), s.Close()); err != nil {
		return err
	}
	if loss, err := ReadLoss(dir); loss != nil || err != nil {
		return errors.Join(fmt.Errorf("recorded loss %+v", loss), err)
	}
	if s, err = open(dir); err != nil {
		return err
	}
	_, err = expect(s, more.effect(got))
	return errors.Join(err, s.Close())
}

// An image is the files of a directory tree, by relative path.
type image map[string][]byte

func readImage(t *testing.T, dir string) image {
	files := image{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	}))
	return files
}

// restore replaces the content of dir by the image.
func (m image) restore(t *testing.T, dir string) {
	must(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	for name, data := range m {
		path := filepath.Join(dir, name)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)))
	}
}

// write opens the log in dir, runs the steps and closes it.
func write(t *testing.T, open opener, dir string, steps ...step) state {
	t.Helper()
	s, err := open(dir)
	must(t, err)
	want, err := readState(s)
	must(t, err)
	for _, st := range steps {
		must(t, st.run(s))
		want = st.effect(want)
	}
	must(t, s.Close())
	return want
}
