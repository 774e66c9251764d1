package offline

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/segment"
)

const (
	cachedBlobs = 16      // that are kept in memory, because they can only be verified as a whole
	knownBlobs  = 1 << 18 // whose shards' checksums are kept
)

// A blobCache serves the blobReaders of several volumes. It is safe for concurrent use.
type blobCache struct {
	whole *lru.Cache[cluster.BlobKey, func() ([]byte, error)]
	// shardSums has the CRC of each data shard of the coded blobs that have matched the volume's metadata.
	shardSums *lru.Cache[cluster.BlobKey, []uint32]
}

func newBlobCache() (c blobCache) {
	c.whole, _ = lru.New[cluster.BlobKey, func() ([]byte, error)](cachedBlobs) // only a size below 1 fails
	c.shardSums, _ = lru.New[cluster.BlobKey, []uint32](knownBlobs)
	return c
}

// A blobReader reads and verifies a volume's blobs from salvaged disks.
type blobReader struct {
	view    volume.View
	group   cluster.GroupID
	stores  []*segment.Salvage
	objects *objectReader
	cache   blobCache
}

// readExtent fills dst, which has the length of e. Many small files can share a blob, so it reads only their part if it can.
func (x *blobReader) readExtent(e *volume.Extent, dst []byte) error {
	if e.Blob == 0 {
		copy(dst, e.Bytes)
		return nil
	}
	b, ok := x.view.Blob(e.Blob)
	switch {
	case !ok:
		return errors.New("has no record in the volume")
	case uint64(e.BlobOff)+uint64(e.Len) > uint64(b.Len):
		return fmt.Errorf("has %d bytes, and the file refers to %d+%d", b.Len, e.BlobOff, e.Len)
	case b.Kind == volume.Copies:
		return x.readStored(&b, 0, func(i segment.Info) bool { return i.Len == b.Len && i.CRC == b.CRC }, dst, e.BlobOff)
	case b.Kind == volume.Coded && x.readShards(&b, dst, e.BlobOff):
		return nil
	}
	data, err := x.whole(&b)
	if err == nil {
		copy(dst, data[e.BlobOff:])
	}
	return err
}

// readStored reads from the first disk on which a range of a blob, or of a shard, is intact.
func (x *blobReader) readStored(b *volume.Blob, shard int, matches func(segment.Info) bool, dst []byte, off uint32) error {
	key := cluster.BlobKey{Group: x.group, Blob: b.Stored, Shard: uint8(shard)}
	why := errors.New("is on none of the disks")
	for _, s := range x.stores {
		if !s.Has(key) {
			continue
		}
		switch err := s.ReadAt(key, matches, dst, off); {
		case err == nil:
			return nil
		case errors.Is(err, cluster.ENOBLOB):
			why = errors.New("does not match the volume's metadata")
		default:
			why = fmt.Errorf("is unreadable: %w", err)
		}
	}
	return why
}

// readShards reads a range of a coded blob from its data shards, and reports whether it has.
// The volume has no checksum of a shard, so this works only after decode has verified the blob.
func (x *blobReader) readShards(b *volume.Blob, dst []byte, off uint32) bool {
	key := cluster.BlobKey{Group: x.group, Blob: b.ID}
	sums, known := x.cache.shardSums.Get(key)
	if !known || x.cache.whole.Contains(key) {
		return false
	}
	size := cluster.Code{K: uint8(len(sums))}.ShardLen(b.Len)
	for len(dst) > 0 {
		shard, n := int(off/size), min(uint32(len(dst)), size-off%size)
		matches := func(i segment.Info) bool { return i.Len == size && i.CRC == sums[shard] }
		if x.readStored(b, shard+1, matches, dst[:n], off%size) != nil {
			return false
		}
		dst, off = dst[n:], off+n
	}
	return true
}

// whole returns all of a coded or remote blob. The caller must not change it.
func (x *blobReader) whole(b *volume.Blob) ([]byte, error) {
	key := cluster.BlobKey{Group: x.group, Blob: b.ID}
	load := sync.OnceValues(func() ([]byte, error) {
		switch b.Kind {
		case volume.Coded:
			return x.decode(b)
		case volume.Offloaded, volume.Imported:
			return x.objects.read(x.view, b)
		}
		return nil, fmt.Errorf("has unsupported kind %d", b.Kind)
	})
	if earlier, ok, _ := x.cache.whole.PeekOrAdd(key, load); ok {
		load = earlier
	}
	data, err := load()
	if err != nil {
		x.cache.whole.Remove(key) // a failing disk may succeed on retry
	}
	return data, err
}

// decode reconstructs an erasure-coded blob from the shards on the disks.
func (x *blobReader) decode(b *volume.Blob) ([]byte, error) {
	set, ok := x.view.ReplicaSet(b.Set)
	if !ok || !set.Code.Valid() {
		return nil, fmt.Errorf("refers to missing replica set %d", b.Set)
	}
	k, size := int(set.Code.K), int(set.Code.ShardLen(b.Len))
	data := make([]byte, k*size)
	shards, made := make([][]byte, set.Code.Shards()), make([][]byte, set.Code.Shards())
	have := 0
	for i := 0; i < len(shards) && have < k; i++ {
		var shard []byte
		if i < k {
			shard = data[i*size:][:size:size]
		} else {
			shard = make([]byte, size)
		}
		switch err := x.readStored(b, i+1, func(i segment.Info) bool { return int(i.Len) == size }, shard, 0); {
		case err == nil:
			shards[i] = shard
			have++
		case i < k:
			made[i] = shard
		}
	}
	if have < k {
		return nil, fmt.Errorf("has %d shards on the disks, and %d are needed", have, k)
	}
	if err := erasure.Reconstruct(set.Code, shards, made); err != nil {
		return nil, err
	}
	if checksum.Sum(data[:b.Len]) != b.CRC {
		return nil, errors.New("does not match the volume's metadata after reconstruction from shards")
	}
	var sums []uint32
	for shard := range slices.Chunk(data, size) {
		sums = append(sums, checksum.Sum(shard))
	}
	x.cache.shardSums.Add(cluster.BlobKey{Group: x.group, Blob: b.ID}, sums)
	return data[:b.Len], nil
}
