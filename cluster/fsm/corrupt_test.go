package fsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
)

// openFilled opens a machine and flushes n keys of about 100 bytes.
func openFilled(t *testing.T, o Options, n uint64) *Machine {
	t.Helper()
	o.Core = scriptCore{}
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	var entries []cluster.Entry
	for i := range n {
		entries = append(entries, cluster.Entry{Index: i + 1, Term: 1, Command: command(Envelope{}, fmt.Sprintf("set A%06d %0100d;", i, i))})
	}
	m.Apply(entries)
	if _, _, err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	return m
}

// Damage anywhere in a table ends in ECORRUPT or in the right hash, never in a panic.
func TestCorruptTable(t *testing.T) {
	source := t.TempDir()
	m := openFilled(t, Options{Dir: source}, 1000)
	want := StateHash(m.Reader())
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	var atOpen, atRead int
	const places = 8
	for place := range places + 1 {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
			t.Fatal(err)
		}
		tables, _ := filepath.Glob(filepath.Join(dir, "*", "*.sst"))
		table := tables[len(tables)-1]
		data, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}
		if place == places {
			data = data[:len(data)/2]
		} else {
			data[(len(data)-1)*place/(places-1)] ^= 4
		}
		if err := os.WriteFile(table, data, 0o600); err != nil {
			t.Fatal(err)
		}
		var reported atomic.Bool
		m, err := Open(Options{Dir: dir, Core: scriptCore{}, OnCorrupt: func(error) { reported.Store(true) }})
		if errors.Is(err, cluster.ECORRUPT) {
			atOpen++
			continue
		}
		if err != nil {
			t.Fatalf("place %d: got %v, want ECORRUPT", place, err)
		}
		s := m.Snapshot()
		got, err := s.Hash(func(uint64) error { return nil })
		if errors.Is(err, cluster.ECORRUPT) && reported.Load() {
			atRead++
		} else if err != nil || got != want {
			t.Errorf("place %d: got %x, %v, reported %v; want %x or a reported ECORRUPT", place, got, err, reported.Load(), want)
		}
		_, _ = s.Close(), m.Close()
	}
	if atOpen == 0 || atRead == 0 {
		t.Errorf("found %d at open and %d by reading, want some of each", atOpen, atRead)
	}
}

// TestCorruptCompactionPauses damages the first block of a table, so that its compaction fails before
// it creates a file. Pebble must not repeat that compaction without a pause.
func TestCorruptCompactionPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tooMany = 50
		dir := t.TempDir()
		var reports atomic.Int64
		m := openFilled(t, Options{Dir: dir, OnCorrupt: func(error) {
			if reports.Add(1) >= tooMany {
				time.Sleep(time.Second) // lets the virtual clock advance
			}
		}}, 1000)
		synctest.Wait()
		tables, _ := filepath.Glob(filepath.Join(dir, "*", "*.sst"))
		table, err := os.OpenFile(tables[len(tables)-1], os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer table.Close()
		if _, err := table.WriteAt([]byte("damage"), 3); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(3) { // overlapping tables cause a compaction
			m.Apply([]cluster.Entry{{Index: 1001 + i, Term: 1, Command: command(Envelope{}, "set A000900 x;")}})
			_, _, _ = m.Flush() // may return the compaction's error
		}
		time.Sleep(time.Second)
		if n := reports.Load(); n == 0 || n >= tooMany {
			t.Errorf("the damage was met %d times in a second", n)
		}
	})
}

func TestIOErrorAtOpenKeepsState(t *testing.T) {
	mem := vfs.NewMem()
	if err := openFilled(t, Options{Dir: "group", FS: mem}, 5).Close(); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{readyName, "MANIFEST"} {
		_, err := Open(Options{Dir: "group", Core: scriptCore{}, FS: errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.Contains(op.Path, file) {
				return syscall.EIO
			}
			return nil
		}))})
		if !errors.Is(err, syscall.EIO) || errors.Is(err, cluster.ECORRUPT) {
			t.Fatalf("%s: got %v, want EIO only", file, err)
		}
	}
	if index, _ := openFilled(t, Options{Dir: "group", FS: mem}, 0).Applied(); index != 5 {
		t.Errorf("applied %d, want 5", index)
	}
}

func TestStateInUseIsNotCorrupt(t *testing.T) {
	o := Options{Dir: t.TempDir(), Core: scriptCore{}}
	openFilled(t, o, 1)
	if _, err := Open(o); err == nil || errors.Is(err, cluster.ECORRUPT) {
		t.Errorf("got %v, want an error other than ECORRUPT", err)
	}
}
