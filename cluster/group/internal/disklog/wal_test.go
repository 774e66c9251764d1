package disklog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"golang.org/x/sys/unix"
)

// TestUpgradeAndRollback changes between raft-wal and WAL after each step of the
// script, in both directions.
func TestUpgradeAndRollback(t *testing.T) {
	for n := range len(script) + 1 {
		for _, order := range [][2]opener{{openReleased, openWAL}, {openWAL, openReleased}} {
			dir := memoryDir(t)
			want := write(t, order[0], dir, script[:n]...)
			s, err := order[1](dir)
			must(t, err)
			_, err = expect(s, want)
			must(t, errors.Join(err, s.Close()))
			must(t, checkRestart(openWAL, dir, write(t, order[1], dir, script[n:]...)))
		}
	}
}

// TestWedgedLogOpens: raft-wal stopped between sealing a segment and rotating.
func TestWedgedLogOpens(t *testing.T) {
	dir := memoryDir(t)
	write(t, openReleased, dir, appending(1, 2, 1))
	table := filepath.Join(dir, WALDir, metadb.FileName)
	old, err := os.ReadFile(table)
	must(t, err)
	want := write(t, openReleased, dir, appending(3, 6, 1))
	must(t, os.WriteFile(table, old, 0o600))
	if err := checkRestart(openReleased, dir, want); !errors.Is(err, wal.ErrSealed) {
		t.Fatalf("raft-wal: got %v, want %v", err, wal.ErrSealed)
	}
	must(t, checkRestart(openWAL, dir, want))
	must(t, checkRestart(openReleased, dir, appending(7, 7, 9).effect(want)))
}

// TestCorruptionWithoutWatermark: later batches prove that a damaged one was
// durable, and stay readable.
func TestCorruptionWithoutWatermark(t *testing.T) {
	dir := memoryDir(t)
	write(t, openReleased, dir, appending(1, 1, 1), appending(2, 3, 1), appending(4, 4, 1))
	files := readImage(t, dir)
	clear(files["wal/00000000000000000001-0000000000000000.wal"][2*sector : 3*sector])
	files.restore(t, dir)
	s, err := openWAL(dir)
	must(t, err)
	defer s.Close()
	for i, want := range []error{nil, ErrCorrupt, ErrCorrupt, nil, raft.ErrLogNotFound} {
		if err := s.GetLog(uint64(i+1), new(raft.Log)); !errors.Is(err, want) {
			t.Errorf("entry %d: got %v, want %v", i+1, err, want)
		}
	}
}

// TestMissingSegment: the entries of a deleted file count as corrupt.
func TestMissingSegment(t *testing.T) {
	dir := memoryDir(t)
	write(t, openWAL, dir, appending(1, 3, 2))
	must(t, os.Remove(filepath.Join(dir, "wal/00000000000000000001-0000000000000000.wal")))
	w, err := OpenWAL(dir, testSegment)
	must(t, err)
	defer w.Close()
	if err := w.GetLog(3, new(raft.Log)); !errors.Is(err, ErrCorrupt) || w.LastTerm() != 2 {
		t.Fatalf("got %v and term %d, want ErrCorrupt and term 2", err, w.LastTerm())
	}
	must(t, errors.Join(w.DeleteRange(1, 3), appending(1, 1, 2).run(w)))
}

// TestFailedWriteLeavesNoTrace: the last sync of a write fails although its data
// has reached the file. The next append must undo that write.
func TestFailedWriteLeavesNoTrace(t *testing.T) {
	for syncs, failing := range map[int]step{1: appending(2, 5, 1), 2: deleting(1, 1)} {
		dir := memoryDir(t)
		before := write(t, openWAL, dir, appending(1, 1, 1))
		s, err := openWAL(dir)
		must(t, err)
		intercept(t, func(c call) unix.Errno {
			if c.name == "sync" {
				if syncs--; syncs == 0 {
					return unix.EIO
				}
			}
			return 0
		}, func() { err = failing.run(s) })
		if !errors.Is(err, unix.EIO) {
			t.Fatalf("got %v, want EIO", err)
		}
		next := appending(2, 2, 2)
		must(t, errors.Join(next.run(s), s.Close()))
		for name, data := range readImage(t, dir) {
			if bytes.Contains(data, entry{5, 1}.log().Data) {
				t.Errorf("%s keeps an entry of the failed append", name)
			}
		}
		must(t, checkRestart(openWAL, dir, next.effect(before)))
	}
}

// TestGoldenSideFiles pins the formats of the files that raft-wal does not have.
func TestGoldenSideFiles(t *testing.T) {
	dir := memoryDir(t)
	mark, err := hex.DecodeString("0100000000000000f40100000000000003000000000000002666b997")
	must(t, err)
	image{"wal/synced": mark, "incomplete.json": []byte(`{"reason":"r","index":600,"term":3}`)}.restore(t, dir)
	w, err := OpenWAL(dir, testSegment)
	must(t, err)
	defer w.Close()
	loss, err := ReadLoss(dir)
	if err != nil || *loss != (Loss{"r", 600, 3}) || w.mark != (watermark{1, 500, 3}) {
		t.Fatalf("got %+v and %+v, %v", loss, w.mark, err)
	}
}

// BenchmarkAppend compares the stores, and the library that WAL replaces.
func BenchmarkAppend(b *testing.B) {
	for _, kind := range []struct {
		name string
		open opener
	}{
		{"wal", func(dir string) (store, error) { return OpenWAL(dir, wal.DefaultSegmentSize) }},
		{"raft-wal", func(dir string) (store, error) { return wal.Open(dir) }},
		{"boltdb", openBolt},
	} {
		for _, batch := range []uint64{1, 16} {
			b.Run(fmt.Sprintf("%s/batch=%d", kind.name, batch), func(b *testing.B) {
				s, err := kind.open(b.TempDir())
				must(b, err)
				defer s.Close()
				for i := uint64(1); b.Loop(); i += batch {
					must(b, appending(i, i+batch-1, 1).run(s))
				}
			})
		}
	}
}
