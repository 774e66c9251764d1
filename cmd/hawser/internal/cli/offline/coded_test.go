package offline

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check/checktest"
	"github.com/hawserfs/hawser/datastore/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestExportCoded: an export needs as many shards of a blob as its code has data shards.
func TestExportCoded(t *testing.T) {
	f := checktest.NewCoded(t)
	// The shards, each on a disk of its own.
	var disks []string
	for i, shard := range f.Shards {
		dir := filepath.Join(t.TempDir(), "disk")
		s, err := segment.Open(dir, segment.Options{SegmentSize: 16 << 20, Reserve: 1, Manual: true})
		if err != nil {
			t.Fatal(err)
		}
		err = s.Put(t.Context(), f.Key(i+1), segment.Meta{Set: 1, Epoch: 1}, shard.Sums, shard.Data...)
		if err = errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
		disks = append(disks, dir)
	}
	for _, c := range []struct {
		disks []int
		ok    bool
	}{{[]int{0, 1, 2}, true}, {[]int{0, 2}, true}, {[]int{1, 2}, true}, {[]int{0, 1}, true}, {[]int{2}, false}, {nil, false}} {
		x := &blobReader{view: f.View, group: 1, cache: newBlobCache()}
		for _, i := range c.disks {
			s, err := segment.OpenSalvage(nil, disks[i], nil)
			if err != nil {
				t.Fatal(err)
			}
			x.stores = append(x.stores, s)
		}
		// The second read, of a range that spans both data shards, does not find the blob in the cache.
		for _, e := range []volume.Extent{{Blob: f.Blob, Len: uint32(len(f.Data))}, {Blob: f.Blob, BlobOff: 50_001, Len: 5000}} {
			x.cache.whole.Purge()
			got := make([]byte, e.Len)
			err := x.readExtent(&e, got)
			if (err == nil) != c.ok || c.ok && !bytes.Equal(got, f.Data[e.BlobOff:][:e.Len]) {
				t.Errorf("with the disks %v, at %d: %v", c.disks, e.BlobOff, err)
			}
		}
		hasData := slices.Contains(c.disks, 0) && slices.Contains(c.disks, 1)
		if decoded := x.cache.whole.Len() > 0; c.ok && decoded == hasData {
			t.Errorf("with the disks %v, decoding again is %t", c.disks, decoded)
		}
		for _, s := range x.stores {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}
