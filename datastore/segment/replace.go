package segment

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Replace repairs a copy. If the blob is missing or corrupt, it stores data, whose checksums are
// sums, and sets written. The corrupt copy stays until the new one is durable. A readable copy
// is never replaced: Replace does nothing if it has the same content, and returns ECONFLICT
// otherwise.
//
// The errors are those of Put.
func (s *Store) Replace(ctx context.Context, key cluster.BlobKey, meta Meta, sums checksum.Sums, data []byte) (written bool, err error) {
	n := len(data)
	if n == 0 || n > MaxPayload || len(sums) != checksum.Size(n) {
		return false, fmt.Errorf("segment: invalid blob of %d bytes with %d bytes of checksums: %w", n, len(sums), cluster.EINVAL)
	}
	r := record{kind: kindBlob, head: headLen(n), info: Info{Key: key, Meta: meta, Len: uint32(n), CRC: sums.Whole(n)}}
	if err := corruptPayload(key, sums.Verify(data)); err != nil {
		return false, err
	}
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.leave()
	if err := s.mayWrite(); err != nil {
		return false, err
	}
	done := make(chan struct{})
	e := &entry{rec: r, wake: make(chan bool, 1), done: done, replaces: true}
	if err := s.claimKey(ctx, key, e); err != nil {
		return false, err
	}
	unclaim := func() { s.unclaim(key, done) }
	// No other put of this key can run now. If the blob is deleted concurrently, the new copy
	// becomes an orphan for the garbage collector.
	needed, err := s.needsReplacing(r.info)
	if !needed {
		unclaim()
		return false, err
	}
	if err := s.put(ioqueue.UserOf(ctx), e, sums, [][]byte{data}, unclaim); err != nil {
		return false, err
	}
	s.wakeUp()
	return true, nil
}

// needsReplacing reports whether the copy of a blob is missing or corrupt.
func (s *Store) needsReplacing(want Info) (bool, error) {
	have, loc, err := s.idx.lookup(want.Key)
	if err == cluster.ENOBLOB {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	good, err := s.intact(have, loc)
	switch {
	case err != nil:
		return false, err
	case good && (have.Len != want.Len || have.CRC != want.CRC):
		return false, fmt.Errorf("segment: blob %v is already stored with different content: %w", want.Key.Blob, cluster.ECONFLICT)
	}
	return !good || mutation.ReplaceBad.Broken(), nil
}

// intact reports whether the copy at loc is fully readable and matches its header.
func (s *Store) intact(info Info, loc location) (bool, error) {
	b, err := s.readAt(ioqueue.Background, info, loc, 0, info.Len, nil)
	if err == nil {
		good := b.Sums.Whole(int(info.Len)) == info.CRC
		b.Release()
		return good, nil
	}
	if errors.Is(err, cluster.ECORRUPT) || errors.Is(err, cluster.EIO) {
		return false, nil
	}
	return false, err
}

// ListAll returns up to n blobs of all groups with keys after the key after, in
// order: group, blob, shard. The zero key is before all.
func (s *Store) ListAll(after cluster.BlobKey, n int) ([]Info, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	infos := make([]Info, 0, min(n, 1024))
	from := []byte{keyBlob}
	if after != (cluster.BlobKey{}) {
		k := blobKey(after)
		from = append(k[:], 0)
	}
	err := s.ascend(from, nil, func(i Info, _ location) bool {
		if len(infos) < n {
			infos = append(infos, i)
		}
		return len(infos) < n
	})
	return infos, err
}
