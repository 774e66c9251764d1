// Package sharedblob stores the data of several small files in one blob, for migrations and restores.
//
// One command must commit a blob together with all extents that refer to it. The volume counts
// those, so the blob stays until its last file is deleted, and the packer frees a blob that is mostly unused.
package sharedblob

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// The bounds of a batch of files.
const (
	MaxSize       = 1 << 20   // bytes of a file
	MaxFiles      = 128       // keeps each command short, because clients wait while it is applied
	MaxAttributes = 256 << 10 // see AttributeBytes
)

// A Put stores the parts of one blob.
type Put func(data [][]byte) (volume.NewBlob, error)

// DataBytes returns how many bytes the extents carry themselves.
func DataBytes(extents []volume.NewExtent) (n int) {
	for _, x := range extents {
		n += len(x.Bytes)
	}
	return n
}

// AttributeBytes returns the size of those attributes of a step that can be large.
func AttributeBytes(s *volume.MigrationStep) int {
	n := len(s.Target) + len(s.Attr.ACL)
	for _, x := range s.Xattrs {
		n += len(x.Name) + len(x.Value) + 4
	}
	return n
}

// Store puts the bytes of the files' extents into one blob. It replaces each list with a new one that refers
// to the blob, and in which adjacent extents are joined. Holes stay holes.
func Store(files []*[]volume.NewExtent, put Put) (volume.NewBlob, error) {
	var data [][]byte
	for _, extents := range files {
		for _, x := range *extents {
			if len(x.Bytes) > 0 {
				data = append(data, x.Bytes)
			}
		}
	}
	blob, err := put(data)
	if err != nil {
		return volume.NewBlob{}, err
	}
	var blobOff uint32
	for _, extents := range files {
		var stored []volume.NewExtent
		for _, x := range *extents {
			if len(x.Bytes) > 0 {
				x = volume.NewExtent{Off: x.Off, Len: x.Len, Blob: blob.ID, BlobOff: blobOff}
				blobOff += x.Len
			}
			last := len(stored) - 1
			if last >= 0 && stored[last].Blob == x.Blob && stored[last].Off+uint64(stored[last].Len) == x.Off {
				stored[last].Len += x.Len
			} else {
				stored = append(stored, x)
			}
		}
		*extents = stored
	}
	return blob, nil
}

// StoreSteps moves the data of steps to one blob, unless there is too little. The data of a
// tiny file stays in the metadata, where packing would leave it too.
func StoreSteps(steps []volume.MigrationStep, put Put) ([]volume.NewBlob, error) {
	var files []*[]volume.NewExtent
	size := 0
	for i := range steps {
		s := &steps[i]
		if s.Action != volume.MigrateCreate || s.Attr.Size > volume.InlineLimit {
			files = append(files, &s.Extents)
			size += DataBytes(s.Extents)
		}
	}
	if size <= cluster.MaxInline {
		return nil, nil
	}
	blob, err := Store(files, put)
	if err != nil {
		return nil, err
	}
	return []volume.NewBlob{blob}, nil
}
