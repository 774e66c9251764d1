package placement_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/segment"
)

// firstLocal presents store 1 as local and all stores as up.
type firstLocal struct {
	placement.Map
	*blob.Client
}

func (firstLocal) Local(id cluster.StoreID) bool       { return id == 1 }
func (firstLocal) Addr(cluster.StoreID) (string, bool) { return "", true }

// A read in place verifies checksums, and falls back to another replica.
func TestFillLocal(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	data := make([]byte, 10_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	server, dirs := blob.NewServer(nil), []string{t.TempDir(), t.TempDir()}
	for i, dir := range dirs {
		s, err := segment.Open(dir, segment.Options{SegmentSize: 8 << 20, Manual: true})
		must(err)
		defer s.Close()
		must(s.Put(t.Context(), cluster.BlobKey{Group: 1, Blob: 7}, segment.Meta{Set: 1}, checksum.Sums(nil).Append(data), data))
		server.Add(cluster.StoreID(i+1), s)
	}
	stores, reports := firstLocal{Client: blob.NewClient(nil, server)}, 0
	p := placementtest.New(placement.Config{Map: stores, Client: stores, Report: func(placement.Problem) { reports++ }})
	ranges := [][2]uint32{{0, 10_000}, {4096, 8192}, {4096, 10_000}, {1, 4097}, {4096, 4100}}
	check := func(want error, members ...cluster.StoreID) {
		t.Helper()
		for _, r := range ranges {
			dst := make([]byte, r[1]-r[0])
			err := p.Fill(t.Context(), 1, placement.Coded{Blob: 7, Members: members}, r[0], dst)
			if same := bytes.Equal(dst, data[r[0]:r[1]]); !errors.Is(err, want) || err == nil && !same {
				t.Errorf("range %v of stores %v: got error %v, right data %v; want error %v", r, members, err, same, want)
			}
		}
	}
	check(nil, 1)

	name := filepath.Join(dirs[0], "seg-00000001")
	image, err := os.ReadFile(name)
	must(err)
	image[bytes.Index(image, data)+4096] ^= 1
	must(os.WriteFile(name, image, 0o600))
	check(cluster.EIO, 1)
	check(nil, 2, 1)
	if want := 2 * len(ranges); reports != want {
		t.Errorf("got %d reports of the corrupt replica, want %d", reports, want)
	}
}

// TestFillFromCombinesCopies corrupts both copies of a blob. A read must succeed unless they share a corrupt block.
func TestFillFromCombinesCopies(t *testing.T) {
	data := make([]byte, 9*checksum.Block+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for name, c := range map[string]struct {
		corrupt [2][]int // the blocks of each copy
		want    error
	}{
		"other blocks":    {corrupt: [2][]int{{0, 4, 9}, {3, 5, 8}}},
		"the same block":  {corrupt: [2][]int{{0, 4}, {3, 4}}, want: cluster.EIO},
		"the same last":   {corrupt: [2][]int{{0, 9}, {9}}, want: cluster.EIO},
		"the same, first": {corrupt: [2][]int{{0}, {0, 9}}, want: cluster.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			server := blob.NewServer(nil)
			for i, blocks := range c.corrupt {
				server.Add(cluster.StoreID(i+1), corruptedStore(t, data, blocks))
			}
			stores := firstLocal{Client: blob.NewClient(nil, server)}
			p := placementtest.New(placement.Config{Map: stores, Client: stores})
			for source, off := range []uint32{0, 77, 0} { // no source, a local one and a remote one
				dst := make([]byte, len(data)-int(off))
				err := p.FillFrom(t.Context(), cluster.StoreID(source), 1, placement.Coded{Blob: 7, Members: []cluster.StoreID{1, 2}}, off, dst)
				if !errors.Is(err, c.want) {
					t.Fatalf("offset %d: got %v, want %v", off, err, c.want)
				}
				if err == nil && !bytes.Equal(dst, data[off:]) {
					t.Errorf("offset %d: the bytes differ", off)
				}
			}
			err := p.Fill(t.Context(), 1, placement.Coded{Blob: 7, Members: []cluster.StoreID{1, 2}}, 0, make([]byte, len(data)))
			if !errors.Is(err, cluster.EIO) {
				t.Errorf("Fill returns %v, although no copy is whole", err)
			}
		})
	}
}

// corruptedStore returns a store whose blob 7 has data, with a flipped byte in each of some blocks.
func corruptedStore(t *testing.T, data []byte, blocks []int) *segment.Store {
	dir := t.TempDir()
	s, err := segment.Open(dir, segment.Options{SegmentSize: 1 << 20, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if err := s.Put(t.Context(), cluster.BlobKey{Group: 1, Blob: 7}, segment.Meta{Set: 1}, checksum.Sums(nil).Append(data), data); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(dir, "seg-00000001")
	stored, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	start := bytes.Index(stored, data)
	for _, block := range blocks {
		stored[start+block*checksum.Block] ^= 1
	}
	if err := os.WriteFile(name, stored, 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}
