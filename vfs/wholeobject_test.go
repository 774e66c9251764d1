package vfs_test

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A wholeOnly is an object that refuses partial reads.
type wholeOnly struct {
	unverified
	data  []byte
	reads int
}

func (w *wholeOnly) ReadObject(_ context.Context, _ *volume.Object, _ uint32, dst []byte) error {
	if w.reads++; copy(dst, w.data) != len(w.data) {
		return cluster.EIO
	}
	return nil
}

func TestSmallObjectIsFetchedWhole(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		object := &wholeOnly{data: make([]byte, blobcache.Frame+5000)}
		rand.NewChaCha8([32]byte{}).Read(object.data)
		e := &tierEnv{env: newEnv(t, cluster.Class{Copies: 1}, func(c *vfs.Config) { c.Objects, c.CacheBytes = object, 64<<20 })}
		v, key := tierVolume{e.group}, volume.JobKey{Type: "import"}
		e.must(v.Commit(t.Context(), volume.PutJob{Job: volume.Job{JobKey: key}}))
		job, _ := v.View().Job(key)
		for i, name := range []string{"cold", "warmed"} {
			e.must(v.Commit(t.Context(), volume.ImportObjects{
				Fence: job.Fence(), Root: cluster.RootIno, Number: 1, Remote: 1, Gen: 1,
				Objects: []volume.ImportedObject{{Path: name, ETag: "e", Size: uint64(len(object.data))}},
			}))
			entry, _ := v.View().Lookup(cluster.RootIno, name)
			v.View().Extents(entry.Ino, 0, 1, func(x *volume.Extent) bool {
				if name == "warmed" {
					e.must(e.Warm(t.Context(), blobcache.Key{Group: 1, Blob: x.Blob}, blobcache.Frame, blobcache.Keep{}))
				}
				return false
			})
			f := vfs.File{Volume: 1, Ino: entry.Ino, Gen: 1}
			e.wantData(f, object.data, blobcache.Frame+10, 100)
			if name == "cold" {
				e.wantData(f, object.data, 70_000, 100)
			}
			if object.reads != i+1 {
				t.Errorf("%s: got %d requests in all, want %d", name, object.reads, i+1)
			}
		}
	})
}

// chargedBytes counts the bytes that are charged to any remote.
type chargedBytes int

func (c *chargedBytes) Throttle(_ context.Context, _ cluster.RemoteID, n int) error {
	*c += chargedBytes(n)
	return nil
}

func TestImportedFileCloneAndWarm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var charged chargedBytes
		e := &tierEnv{env: newEnv(t, cluster.Class{Copies: 1}, func(c *vfs.Config) {
			c.Objects, c.CacheBytes = &wholeOnly{data: make([]byte, 100)}, 64<<20
			c.Remotes = &charged
		})}
		v, key := tierVolume{e.group}, volume.JobKey{Type: "import"}
		e.must(v.Commit(t.Context(), volume.PutJob{Job: volume.Job{JobKey: key}}))
		job, _ := v.View().Job(key)
		e.must(v.Commit(t.Context(), volume.ImportObjects{
			Fence: job.Fence(), Root: cluster.RootIno, Number: 1, Remote: 1, Gen: 1,
			Objects: []volume.ImportedObject{{Path: "src", ETag: "e", Size: 100}, {Path: "dst", ETag: "e"}},
		}))
		file := func(name string) vfs.File {
			entry, _ := v.View().Lookup(cluster.RootIno, name)
			return vfs.File{Volume: 1, Ino: entry.Ino, Gen: 1}
		}
		e.wantErrno(e.Clone(req(), file("src"), 0, file("dst"), 0, 0), cluster.EXDEV)
		for range 2 {
			v.View().Objects(1, func(id cluster.BlobID, _ volume.Object) bool {
				e.must(e.Warm(t.Context(), blobcache.Key{Group: 1, Blob: id}, 0, blobcache.Keep{}))
				return true
			})
		}
		if charged != 100 {
			t.Errorf("warming twice counted %d bytes against the rate limit, want 100", charged)
		}
	})
}
