package vfs_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/lonenode"
	"github.com/hawserfs/hawser/vfs/tier"
)

// A mapTier is a disk cache without a limit. It serves only the ranges that it was given.
type mapTier struct {
	blobcache.Tier
	ranges sync.Map // cacheindex.Range -> []byte
}

func rangeOf(k blobcache.Key, off uint32, n int) cacheindex.Range {
	return cacheindex.Range{Key: cacheindex.Key(k), Off: off, End: off + uint32(n)}
}

func (m *mapTier) Get(k blobcache.Key, off uint32, dst []byte) bool {
	data, ok := m.ranges.Load(rangeOf(k, off, len(dst)))
	if ok {
		copy(dst, data.([]byte))
	}
	return ok
}

func (m *mapTier) Contains(k blobcache.Key, off, n uint32) bool {
	_, ok := m.ranges.Load(rangeOf(k, off, int(n)))
	return ok
}

func (m *mapTier) Offer(k blobcache.Key, off uint32, p []byte) {
	m.ranges.Store(rangeOf(k, off, len(p)), append([]byte(nil), p...))
}

func (m *mapTier) Warm(ctx context.Context, k blobcache.Key, off, n uint32, _ blobcache.Keep, load blobcache.Load) error {
	data := make([]byte, n)
	err := load(ctx, data, off)
	if err == nil {
		m.Offer(k, off, data)
	}
	return err
}

func readerOf(bucket objstore.Store) tier.Reader {
	return tier.Reader{Open: func(cluster.RemoteID) (objstore.Store, error) { return bucket, nil }}
}

// importFile puts an object with random bytes into a bucket, and imports it as a file of the same name.
func (e *env) importFile(bucket *objtest.Fake, name string, size int) (vfs.File, []byte) {
	return e.importFrom(1, bucket, name, size)
}

// importFrom is importFile for any remote.
func (e *env) importFrom(remote cluster.RemoteID, bucket *objtest.Fake, name string, size int) (vfs.File, []byte) {
	data, seed := make([]byte, size), [32]byte{}
	copy(seed[:], name)
	_, _ = rand.NewChaCha8(seed).Read(data)
	key := volume.JobKey{Type: "import"}
	if _, begun := e.view().Job(key); !begun {
		e.group.do(e.T, volume.PutJob{Job: volume.Job{JobKey: key}})
	}
	job, _ := e.view().Job(key)
	e.group.do(e.T, volume.ImportObjects{
		Fence: job.Fence(), Root: cluster.RootIno, Number: 1, Remote: remote, Gen: 1,
		Objects: []volume.ImportedObject{{Path: name, ETag: bucket.Set(name, data).ETag, Size: uint64(size)}},
	})
	entry, _ := e.view().Lookup(cluster.RootIno, name)
	return vfs.File{Volume: 1, Ino: entry.Ino, Gen: 1}, data
}

// remount mounts the volume again, as another generation.
func (e *env) remount(generation uint64) {
	m := e.group.machine
	e.Mount(vfs.Mount{
		ID: 1, Name: "main", Group: e.group, Lease: lonenode.NoLease(e.group), View: e.view(), Machine: m,
		Changes: 1, Generation: generation,
	})
}

// TestDiskCacheAfterPoolRecovery imports different objects in two histories of a volume, so that they get
// the same blob id. The disk cache outlives the first history, and must not serve its bytes in the second.
func TestDiskCacheAfterPoolRecovery(t *testing.T) {
	ssd, bucket := new(mapTier), objtest.New()
	for generation, name := range []string{"lost", "new"} {
		e := newEnv(t, strict, func(c *vfs.Config) {
			c.Objects, c.DiskCache, c.AllDisksSlow = objects{Reader: readerOf(bucket)}, ssd, true
		})
		e.remount(uint64(generation))
		e.wantContent(e.importFile(bucket, name, 64<<10))
	}
}
