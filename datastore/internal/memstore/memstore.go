// Package memstore is an in-memory blob.Store for tests. Unlike segment.Store it
// pools no channels, so it works inside a testing/synctest bubble.
package memstore

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A Store is safe for concurrent use. The zero value is empty.
type Store struct {
	blobs sync.Map // cluster.BlobKey -> entry
}

type entry struct {
	info segment.Info
	data []byte
}

// Put verifies and stores a blob. Other content under the same key is ECONFLICT.
func (s *Store) Put(_ context.Context, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data ...[]byte) error {
	p := slices.Concat(data...)
	if len(sums) != checksum.Size(len(p)) || sums.Verify(p) >= 0 {
		return cluster.ECORRUPT
	}
	e := entry{segment.Info{Key: key, Meta: meta, Len: uint32(len(p)), CRC: checksum.Sum(p)}, p}
	if old, _ := s.blobs.LoadOrStore(key, e); old.(entry).info.CRC != e.info.CRC {
		return cluster.ECONFLICT
	}
	return nil
}

func (s *Store) load(key cluster.BlobKey) (entry, error) {
	e, ok := s.blobs.Load(key)
	if !ok {
		return entry{}, cluster.ENOBLOB
	}
	return e.(entry), nil
}

// Read returns the blocks that hold n bytes from off on.
func (s *Store) Read(_ context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error) {
	e, err := s.load(key)
	if err != nil {
		return segment.Blocks{}, err
	}
	if n == 0 || uint64(off)+uint64(n) > uint64(e.info.Len) {
		return segment.Blocks{}, cluster.EINVAL
	}
	const block = checksum.Block
	lo, hi := off/block*block, min(e.info.Len, (off+n+block-1)/block*block)
	p := slices.Clone(e.data[lo:hi])
	return segment.NewBlocks(lo, e.info.Len, p, checksum.Sums(nil).Append(p), nil), nil
}

// Delete removes the blobs that exist.
func (s *Store) Delete(_ context.Context, keys []cluster.BlobKey) error {
	for _, k := range keys {
		s.blobs.Delete(k)
	}
	return nil
}

// List returns up to n blobs of a group after a key, in order.
func (s *Store) List(g cluster.GroupID, after cluster.BlobKey, n int) (list []segment.Info, _ error) {
	order := func(a, b cluster.BlobKey) int {
		return cmp.Or(cmp.Compare(a.Blob, b.Blob), cmp.Compare(a.Shard, b.Shard))
	}
	for _, e := range s.blobs.Range {
		if info := e.(entry).info; info.Key.Group == g && order(info.Key, after) > 0 {
			list = append(list, info)
		}
	}
	slices.SortFunc(list, func(a, b segment.Info) int { return order(a.Key, b.Key) })
	return list[:min(n, len(list))], nil
}

// Stat describes a blob, or fails with ENOBLOB.
func (s *Store) Stat(key cluster.BlobKey) (segment.Info, error) {
	e, err := s.load(key)
	return e.info, err
}

// Usage reports a disk that never fills up.
func (*Store) Usage() segment.Usage { return segment.Usage{Capacity: 1 << 40, Free: 1 << 40} }

// Failed returns nil.
func (*Store) Failed() error { return nil }
