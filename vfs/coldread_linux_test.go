package vfs_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// allUp is a placement.Map for reading from local stores.
type allUp struct{ placement.Map }

func (allUp) Addr(cluster.StoreID) (string, bool) { return "", true }

// onDisk copies e's blobs to a new segment store, and returns it with its only segment.
func (e *env) onDisk() (*segment.Store, *os.File) {
	dir := e.TempDir()
	store, err := segment.Open(dir, segment.Options{SegmentSize: 64 << 20, Manual: true})
	if err != nil {
		e.Fatal(err)
	}
	e.Cleanup(func() { store.Close() })
	for id, data := range e.blobs.data {
		if err := store.Put(e.Context(), cluster.BlobKey{Group: 1, Blob: id}, segment.Meta{Set: 1}, checksum.Sums(nil).Append(data), data); err != nil {
			e.Fatal(err)
		}
	}
	file, err := os.OpenFile(filepath.Join(dir, "seg-00000001"), os.O_RDWR, 0)
	if err != nil {
		e.Fatal(err)
	}
	e.Cleanup(func() { file.Close() })
	return store, file
}

// diskBytes returns how many bytes this process has read from block devices.
func diskBytes(t *testing.T) int {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return int(u.Inblock) * 512
}

// The kernel's count includes its own read-ahead and the checksums. Dropping the page
// cache before each read stands for a dataset far larger than memory.
func TestColdRandomReadDiskBytes(t *testing.T) {
	testtier.FullOnly(t)
	const size, reads = 32 << 20, 2000
	for _, blobSize := range []int{128 << 10, 1 << 20, 4 << 20} {
		for _, dropEvery := range []int{1, reads} {
			t.Run(fmt.Sprintf("blob=%d drop=%d", blobSize, dropEvery), func(t *testing.T) {
				server := blob.NewServer(nil)
				e := newEnv(t, strict, func(c *vfs.Config) {
					c.Blobs = placementtest.New(placement.Config{Map: allUp{}, Client: blob.NewClient(nil, server)})
				})
				f, data := e.randomFile("f", size, blobSize)
				store, file := e.onDisk()
				server.Add(1, store)
				before := diskBytes(t)
				for i, block := range rand.New(rand.NewPCG(1, 2)).Perm(size / 4096)[:reads] {
					if i%dropEvery == 0 {
						if err := unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
							t.Fatal(err)
						}
					}
					if off := block * 4096; !bytes.Equal(e.read(f, uint64(off), 4096), data[off:off+4096]) {
						t.Fatalf("wrong data at %d", off)
					}
				}
				e.stop()
				got := (diskBytes(t) - before) / reads
				if got < 2048 {
					t.Skip("the temporary directory is not on a block device")
				}
				t.Logf("%d bytes from disk per read", got)
				if got > 16_000 {
					t.Error("want at most 16000")
				}
			})
		}
	}
}
