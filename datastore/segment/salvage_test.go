package segment

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
)

func salvage(t *testing.T, fs vfs.FS) *Salvage {
	t.Helper()
	s, err := OpenSalvage(fs, "/disk", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Everything that a store has is found in its segments alone: without the index,
// also without the superblock, and nothing is written. Of a copy that was made
// whole, the whole one is read.
func TestSalvage(t *testing.T) {
	mem := vfs.NewMem()
	s := open(t, mem)
	mustPut(t, s, ints(0, 60)...)
	mustDelete(t, s, 5)
	damage(t, s, mem, 7, false)
	damage(t, s, mem, 8, false)
	damage(t, s, mem, 9, true)
	mustReplace(t, s, true, 8)
	mustClose(t, s)
	removeIndex(t, mem)
	for _, super := range []bool{true, false} {
		if !super {
			if err := mem.Remove("/disk/super"); err != nil {
				t.Fatal(err)
			}
		}
		a := salvage(t, mem)
		for n := range 60 {
			got := make([]byte, len(content(n)))
			err := a.ReadAt(key(n), anyRecord, got, 0)
			switch {
			case n == 7 && errors.Is(err, cluster.ECORRUPT) && a.Has(key(n)):
			case n == 9 && err == cluster.ENOBLOB && !a.Has(key(n)):
			case n == 7 || n == 9 || err != nil || !bytes.Equal(got, content(n)):
				t.Errorf("blob %d: %v", n, err)
			}
		}
	}
	if names, err := mem.List("/disk"); err != nil || strings.Contains(strings.Join(names, " "), "idx") {
		t.Errorf("the folder has %v, %v", names, err)
	}
}

func TestSalvageNothing(t *testing.T) {
	mem := vfs.NewMem()
	if err := mem.MkdirAll("/disk", 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSalvage(mem, "/disk", nil); err == nil || !strings.Contains(err.Error(), "has no segments") {
		t.Errorf("%v", err)
	}
}

// TestSalvageReadsRanges damages the middle of a blob. Exactly the ranges that touch that block must fail.
func TestSalvageReadsRanges(t *testing.T) {
	n := 0
	for len(content(n)) <= 4*checksum.Block {
		n++
	}
	mem, want := vfs.NewMem(), content(n)
	s := open(t, mem)
	mustPut(t, s, n)
	damage(t, s, mem, n, false)
	mustClose(t, s)
	a, bad := salvage(t, mem), len(want)/2/checksum.Block
	for off := 0; off < len(want); off += checksum.Block / 4 {
		for _, size := range []int{1, checksum.Block, checksum.Block + 1} {
			got := make([]byte, min(size, len(want)-off))
			err := a.ReadAt(key(n), anyRecord, got, uint32(off))
			touches := off/checksum.Block <= bad && bad <= (off+len(got)-1)/checksum.Block
			if touches != errors.Is(err, cluster.ECORRUPT) || !touches && !bytes.Equal(got, want[off:][:len(got)]) {
				t.Errorf("%d bytes at %d: got other bytes, or the error %v", len(got), off, err)
			}
		}
	}
	if err := a.ReadAt(key(n), func(Info) bool { return false }, make([]byte, 1), 0); !errors.Is(err, cluster.ENOBLOB) {
		t.Errorf("without a matching record, got %v", err)
	}
}

func anyRecord(Info) bool { return true }
