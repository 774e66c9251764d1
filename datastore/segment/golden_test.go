package segment

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/datastore/checksum"
)

// goldenDir holds a store with the blobs 0 to 7, of which 3 was deleted and 5 repaired.
const goldenDir = "../../testdata/golden/v1/segment"

// goldenStore is the golden store in memory, with change made to each file.
func goldenStore(t *testing.T, change func(name string, b []byte)) *vfs.MemFS {
	t.Helper()
	entries, err := os.ReadDir(goldenDir)
	if err != nil {
		t.Fatal(err)
	}
	mem := vfs.NewMem()
	if err := mem.MkdirAll("/disk", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(goldenDir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if change != nil {
			change(e.Name(), b)
		}
		f, err := mem.Create("/disk/"+e.Name(), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = f.Write(b); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return mem
}

// TestGolden opens a store that version 1 has written.
func TestGolden(t *testing.T) {
	mem := goldenStore(t, nil)
	a := salvage(t, mem)
	s := open(t, mem)
	defer mustClose(t, s)
	for _, n := range ints(0, 8) {
		if n == 3 {
			mustLack(t, s, n)
			continue
		}
		mustHave(t, s, n)
		got := make([]byte, len(content(n)))
		err := a.ReadAt(key(n), anyRecord, got, 0)
		if err != nil || !bytes.Equal(got, content(n)) {
			t.Errorf("salvaged blob %d: %v", n, err)
		}
	}
	if s.Usage().Blobs != 7 {
		t.Errorf("%d blobs", s.Usage().Blobs)
	}
	check(t, s)
	mustPut(t, s, 20)
}

// A store or a segment of a later version is refused, and says so; it is not
// taken for a damaged one.
func TestGoldenNewer(t *testing.T) {
	le := binary.LittleEndian
	for what, change := range map[string]func(name string, b []byte){
		"superblock": func(name string, b []byte) {
			if name == "super" {
				le.PutUint32(b[8:], formatVersion+1)
				le.PutUint32(b[len(b)-4:], checksum.Sum(b[:len(b)-4]))
			}
		},
		"segment": func(name string, b []byte) {
			if name != "super" {
				le.PutUint32(b[4:], formatVersion+1)
				le.PutUint32(b[28:], checksum.Sum(b[:28]))
			}
		},
	} {
		mem := goldenStore(t, change)
		_, err := Open("/disk", Options{FS: mem, Manual: true})
		if err == nil || !strings.Contains(err.Error(), "has format 2, this program knows 1: upgrade the program") {
			t.Errorf("%s: %v", what, err)
		}
		if _, err := OpenSalvage(mem, "/disk", nil); err == nil || !strings.Contains(err.Error(), "upgrade the program") {
			t.Errorf("%s, salvaged: %v", what, err)
		}
	}
}
