package vfs_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/tier"
)

const importedSize = 2*cluster.MaxBlob + 5000

// importLarge imports an object of three blobs without verifying it.
func importLarge(t *testing.T) (*tierEnv, vfs.File, []byte) {
	e := &tierEnv{bucket: objtest.New()}
	open := func(cluster.RemoteID) (objstore.Store, error) { return e.bucket, nil }
	reads := &tier.FirstReads{
		Open: open, Report: func(cluster.RemoteID, error) { e.reports.Add(1) }, OpenForJob: open,
		Commit: func(ctx context.Context, _ cluster.VolumeID, c fsm.Body) error {
			return tierVolume{e.group}.Commit(ctx, c)
		},
		Go: func(task func(context.Context)) { go task(t.Context()) },
	}
	e.env = newEnv(t, cluster.Class{Copies: 1}, func(c *vfs.Config) { c.Objects, c.CacheBytes = reads, 64<<20 })
	data := make([]byte, importedSize)
	rand.NewChaCha8([32]byte{}).Read(data)
	v, key := tierVolume{e.group}, volume.JobKey{Type: "import"}
	e.must(v.Commit(t.Context(), volume.PutJob{Job: volume.Job{JobKey: key}}))
	job, _ := v.View().Job(key)
	e.must(v.Commit(t.Context(), volume.ImportObjects{
		Fence: job.Fence(), Root: cluster.RootIno, Number: 1, Remote: 1, Gen: 1,
		Objects: []volume.ImportedObject{{Path: "f", ETag: e.bucket.Set("f", data).ETag, Size: importedSize}},
	}))
	entry, _ := v.View().Lookup(cluster.RootIno, "f")
	return e, vfs.File{Volume: 1, Ino: entry.Ino, Gen: 1}, data
}

// verifiedBlobs counts the blobs with the right checksums, and those that are marked corrupt.
func (e *tierEnv) verifiedBlobs() (verified, corrupt int) {
	synctest.Wait()
	reader := tier.Reader{Open: func(cluster.RemoteID) (objstore.Store, error) { return e.bucket, nil }}
	e.view().Objects(1, func(_ cluster.BlobID, o volume.Object) bool {
		if o.Corrupt {
			corrupt++
		} else if len(o.Sums) > 0 && reader.Verify(e.Context(), &o, true) == nil {
			verified++
		}
		return true
	})
	return verified, corrupt
}

func TestFirstRead(t *testing.T) {
	for name, order := range map[string][]int{"in order": {0, 1, 2, 3, 4, 5, 6, 7, 8}, "shuffled": {8, 3, 7, 0, 5, 2, 6, 1, 4}} {
		bubble.Run(t, name, func(t *testing.T) {
			e, f, data := importLarge(t)
			for _, i := range order {
				e.wantData(f, data, i*blobcache.Frame, min(blobcache.Frame, importedSize-i*blobcache.Frame))
			}
			synctest.Wait()
			if n := e.bucket.Count(objstore.OpRead); n > len(order) {
				t.Errorf("%d reads took %d requests", len(order), n)
			}
			if verified, _ := e.verifiedBlobs(); verified != 3 {
				t.Errorf("%d blobs have checksums, want 3", verified)
			}
		})
	}
	bubble.Run(t, "header only", func(t *testing.T) {
		e, f, data := importLarge(t)
		e.wantData(f, data, 100, 100)
		if verified, _ := e.verifiedBlobs(); verified > 0 || e.bucket.Count(objstore.OpStat) > 0 {
			t.Errorf("a short read verified %d blobs, or asked for the digest", verified)
		}
	})
	bubble.Run(t, "already cached", func(t *testing.T) {
		e, f, data := importLarge(t)
		e.view().Extents(f.Ino, 0, importedSize, func(x *volume.Extent) bool {
			for off := uint32(0); off < x.Len; off += blobcache.Frame {
				e.must(e.Warm(t.Context(), blobcache.Key{Group: 1, Blob: x.Blob}, off, blobcache.Keep{}))
			}
			return true
		})
		if verified, _ := e.verifiedBlobs(); verified > 0 {
			t.Fatalf("%d blobs have checksums before any client has read them", verified)
		}
		for off := 0; off < importedSize; off += blobcache.Frame {
			e.wantData(f, data, off, min(blobcache.Frame, importedSize-off))
		}
		if verified, _ := e.verifiedBlobs(); verified != 3 {
			t.Errorf("%d blobs have checksums, want 3", verified)
		}
	})
	bubble.Run(t, "wrong bit", func(t *testing.T) {
		e, f, _ := importLarge(t)
		var done atomic.Bool
		e.bucket.SetFault(func(r objtest.Request) error {
			if r.Op == objstore.OpRead && !done.Swap(true) {
				return objtest.ErrCorrupt
			}
			return nil
		})
		var err error
		for off := uint64(0); off < importedSize && err == nil; off += blobcache.Frame {
			_, err = e.tryRead(f, off, blobcache.Frame)
		}
		if _, err := e.tryRead(f, importedSize-1, 1); !errors.Is(err, cluster.EIO) {
			t.Errorf("a repetition of the last read got %v, want EIO", err)
		}
		if _, corrupt := e.verifiedBlobs(); !errors.Is(err, cluster.EIO) || corrupt != 3 || e.reports.Load() == 0 {
			t.Errorf("got %v, %d corrupt blobs and %d reports, want EIO, 3 and a report", err, corrupt, e.reports.Load())
		}
	})
}
