package segment

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/datastore/checksum"
)

// TestSection: what lies at a section's place is what Read returns. There is none for what is
// not there. A section of what was only on the disk is in the page cache.
func TestSection(t *testing.T) {
	s, err := Open(t.TempDir(), Options{SegmentSize: 8 << 20, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	data := bytes.Repeat([]byte("a blob of some length "), 10_000)
	if err := s.Put(bg, key(1), Meta{Set: 1}, checksum.Sums(nil).Append(data), data); err != nil {
		t.Fatal(err)
	}
	for _, r := range [][2]uint32{{0, uint32(len(data))}, {0, 1}, {4095, 2}, {100_000, 70_000}, {uint32(len(data)) - 1, 1}} {
		want, err := s.Read(bg, key(1), r[0], r[1]) // which brings it into the page cache
		if err != nil {
			t.Fatal(err)
		}
		got, ok := s.Section(bg, key(1), r[0], r[1])
		if !ok {
			t.Fatalf("%v: no section", r)
		}
		b := make([]byte, got.N)
		if _, err := unix.Pread(got.FD, b, got.At); err != nil {
			t.Fatal(err)
		}
		if got.Off != want.Off || got.Len != want.Len || !bytes.Equal(got.Sums, want.Sums) || !bytes.Equal(b, want.Data) {
			t.Errorf("%v: the section is something else", r)
		}
		got.Release()
		want.Release()
	}
	for what, r := range map[string]struct {
		key    int
		off, n uint32
	}{
		"another blob": {2, 0, 1}, "nothing": {1, 0, 0}, "beyond the end": {1, uint32(len(data)), 1},
	} {
		if _, ok := s.Section(bg, key(r.key), r.off, r.n); ok {
			t.Errorf("%s: there is a section", what)
		}
	}
	_, loc, err := s.idx.lookup(key(1))
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.files.get(loc.seg)
	if err != nil {
		t.Fatal(err)
	}
	defer f.drop()
	if _, possible := f.cached(loc.off); !possible {
		t.Skip("this file system cannot tell what is cached")
	}
	start := loc.off + headLen(len(data))
	cases := map[string][]int64{"nothing": nil}
	if unix.Cachestat(uint(f.fd), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0) == nil {
		cases["both ends"] = []int64{start, start + int64(len(data)) - 1}
	}
	for what, cached := range cases {
		if err := unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED); err != nil {
			t.Fatal(err)
		}
		f.adviseRandom(true)
		for _, off := range cached {
			if _, err := unix.Pread(f.fd, make([]byte, 1), off); err != nil {
				t.Fatal(err)
			}
		}
		got, ok := s.Section(bg, key(1), 0, uint32(len(data)))
		if !ok {
			t.Fatalf("with %s cached, there is no section", what)
		}
		if n, _ := readCached(got.FD, [][]byte{make([]byte, got.N)}, got.At); n != len(data) {
			t.Errorf("with %s cached before, %d of the section's %d bytes are cached", what, n, len(data))
		}
		got.Release()
	}
}
