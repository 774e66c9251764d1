package offline

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A blobReader reads and verifies a volume's blobs from salvaged disks.
type blobReader struct {
	view    volume.View
	group   cluster.GroupID
	stores  []*segment.Salvage
	objects *objectReader
}

// read reads a blob from the first disk that has an intact copy.
func (x *blobReader) read(id cluster.BlobID) (segment.Blocks, error) {
	b, ok := x.view.Blob(id)
	if !ok {
		return segment.Blocks{}, errors.New("has no record in the volume")
	}
	switch b.Kind {
	case volume.Copies:
	case volume.Coded:
		return x.decode(b)
	case volume.Offloaded, volume.Imported:
		return x.objects.read(x.view, &b)
	default:
		return segment.Blocks{}, fmt.Errorf("has unsupported kind %d", b.Kind)
	}
	key := cluster.BlobKey{Group: x.group, Blob: b.Stored}
	why := errors.New("is on none of the disks")
	for _, s := range x.stores {
		if !s.Has(key) {
			continue
		}
		blocks, err := s.Read(key)
		switch {
		case err != nil:
			why = fmt.Errorf("is unreadable: %w", err)
		case blocks.Len != b.Len || blocks.Sums.Whole(len(blocks.Data)) != b.CRC:
			why = fmt.Errorf("does not match the volume's metadata: %d bytes", blocks.Len)
			blocks.Release()
		default:
			return blocks, nil
		}
	}
	return segment.Blocks{}, why
}

// decode reconstructs an erasure-coded blob from the shards on the disks.
func (x *blobReader) decode(b volume.Blob) (segment.Blocks, error) {
	set, ok := x.view.ReplicaSet(b.Set)
	if !ok || !set.Code.Valid() {
		return segment.Blocks{}, fmt.Errorf("refers to missing replica set %d", b.Set)
	}
	size := int(set.Code.ShardLen(b.Len))
	shards, made := make([][]byte, set.Code.Shards()), make([][]byte, set.Code.Shards())
	have := 0
	for i := range shards {
		for _, s := range x.stores {
			r, err := s.Read(cluster.BlobKey{Group: x.group, Blob: b.Stored, Shard: uint8(i + 1)})
			if err == nil && len(r.Data) == size {
				defer r.Release()
				shards[i] = r.Data
				have++
				break
			}
			r.Release()
		}
		if shards[i] == nil && i < int(set.Code.K) {
			made[i] = make([]byte, size)
		}
	}
	if have < int(set.Code.K) {
		return segment.Blocks{}, fmt.Errorf("has %d shards on the disks, and %d are needed", have, set.Code.K)
	}
	if err := erasure.Reconstruct(set.Code, shards, made); err != nil {
		return segment.Blocks{}, err
	}
	data := make([]byte, 0, int(set.Code.K)*size)
	for i := range int(set.Code.K) {
		if shards[i] == nil {
			shards[i] = made[i]
		}
		data = append(data, shards[i]...)
	}
	data = data[:b.Len]
	if checksum.Sum(data) != b.CRC {
		return segment.Blocks{}, errors.New("does not match the volume's metadata after reconstruction from shards")
	}
	return segment.NewBlocks(0, b.Len, data, nil, nil), nil
}
