package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

var entries = sync.Pool{New: func() any { return &entry{wake: make(chan bool, 1)} }}

// Put stores a blob and returns when it is durable. It verifies data against its checksums,
// sums, and retains neither. Repeating a put succeeds. ctx can cancel the put only before it has
// a position in the log.
//
// Errors: ECONFLICT (the key has different content), ECORRUPT (data does not match sums),
// ENOSPC, EDISK (the store is out of service or unresponsive), EINVAL, EFBIG.
func (s *Store) Put(ctx context.Context, key cluster.BlobKey, meta Meta, sums checksum.Sums, data ...[]byte) error {
	n := 0
	for _, p := range data {
		n += len(p)
	}
	if n == 0 || n > MaxPayload || len(sums) != checksum.Size(n) {
		return fmt.Errorf("segment: invalid blob of %d bytes with %d bytes of checksums: %w", n, len(sums), cluster.EINVAL)
	}
	r := record{kind: kindBlob, head: headLen(n), info: Info{Key: key, Meta: meta, Len: uint32(n), CRC: sums.Whole(n)}}
	defer s.ioLog.End(s.ioLog.Begin(key))
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := s.mayWrite(); err != nil {
		return err
	}
	info := r.info
	done := make(chan struct{})
	e := entries.Get().(*entry)
	*e = entry{rec: r, wake: e.wake, done: done}
	if found, err := s.claim(ctx, key, e); found || err != nil {
		if err == nil {
			err = cmp.Or(corruptPayload(key, sums.Verify(data...)), s.same(info))
		}
		entries.Put(e)
		return err
	}
	return s.put(ioqueue.UserOf(ctx), e, sums, data, func() {
		s.unclaim(key, done)
		entries.Put(e)
	})
}

// unclaim ends the put of a key, and wakes those that wait for it.
func (s *Store) unclaim(key cluster.BlobKey, done chan struct{}) {
	s.inflightMu.Lock()
	delete(s.inflight, key)
	s.inflightMu.Unlock()
	close(done)
}

// claimKey waits until no other put of the key is in flight, and registers e.
func (s *Store) claimKey(ctx context.Context, key cluster.BlobKey, e *entry) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		s.inflightMu.Lock()
		other := s.inflight[key]
		var done chan struct{}
		if other == nil {
			s.inflight[key] = e
		} else {
			done = other.done
		}
		s.inflightMu.Unlock()
		if other == nil {
			return nil
		}
		working := s.writes.untilHung()
		select {
		case <-done:
		case <-ctx.Done():
		case <-working.Done():
			return context.Cause(working)
		}
	}
}

// claim registers e as the key's put, unless the blob is already stored.
func (s *Store) claim(ctx context.Context, key cluster.BlobKey, e *entry) (found bool, err error) {
	if err := s.claimKey(ctx, key, e); err != nil {
		return false, err
	}
	_, _, err = s.idx.lookup(key)
	if err == cluster.ENOBLOB {
		return false, nil
	}
	s.unclaim(key, e.done)
	return err == nil, err
}

// same returns nil if the stored blob has the length and checksum in info.
func (s *Store) same(info Info) error {
	have, _, err := s.idx.lookup(info.Key)
	if err == cluster.ENOBLOB {
		return fmt.Errorf("segment: blob %v was deleted concurrently: %w", info.Key.Blob, cluster.EAGAIN)
	}
	if err != nil {
		return err
	}
	if have.Len != info.Len || have.CRC != info.CRC {
		s.log.Error("a blob id was used twice", "group", info.Key.Group, "blob", info.Key.Blob, "len", info.Len, "have", have.Len)
		return fmt.Errorf("segment: blob %v is already stored with different content: %w", info.Key.Blob, cluster.ECONFLICT)
	}
	return nil
}

// gather copies a payload into the write buffer, pads it with zeros, and returns the first block
// that does not match its checksum, or -1. It verifies the copy, so that a concurrent change of
// data cannot go unnoticed, and does so in steps that fit the CPU cache.
func gather(dst []byte, sums checksum.Sums, data [][]byte) int {
	n := 0
	checked := 0 // whole blocks
	check := func(end int) int {
		i := sums[4*checked : checksum.Size(end)].Verify(dst[checked*checksum.Block : end])
		if i >= 0 {
			return checked + i
		}
		checked = end / checksum.Block
		return -1
	}
	for _, p := range data {
		for len(p) > 0 {
			k := copy(dst[n:min(len(dst), n+gatherStep)], p)
			n, p = n+k, p[k:]
			if whole := n &^ (checksum.Block - 1); whole/checksum.Block > checked {
				if i := check(whole); i >= 0 {
					return i
				}
			}
		}
	}
	clear(dst[n:])
	if n%checksum.Block != 0 {
		return check(n)
	}
	return -1
}

// gatherStep is how much gather copies before it checks it.
const gatherStep = 8 * checksum.Block

// corruptPayload returns the error for a block that does not match its checksum, or nil if block
// is -1.
func corruptPayload(key cluster.BlobKey, block int) error {
	if block < 0 {
		return nil
	}
	return fmt.Errorf("segment: blob %v: block %d was corrupted before it was stored: %w", key.Blob, block, cluster.ECORRUPT)
}

// put verifies the payload, writes the entry's record and commits it. It calls finish once it no
// longer uses the entry. If the disk hangs, that is after put has returned.
func (s *Store) put(u ioqueue.User, e *entry, sums checksum.Sums, payload [][]byte, finish func()) error {
	r := &e.rec
	// Wait for memory before reserving a position, because records commit in the order of the log.
	b, release, err := s.staging.acquire(s.writes.untilHung(), u, r.span())
	if err != nil {
		finish()
		return err
	}
	cancel := func() {
		release()
		finish()
	}
	if bad := gather(b[r.head:], sums, payload); bad >= 0 {
		defer cancel()
		return corruptPayload(r.info.Key, bad)
	}
	sums = slices.Clone(sums)
	return s.writes.run(operation{bytes: r.span(), refused: cancel, do: func() error {
		defer finish()
		return s.appendRecord(e, sums, b, release)
	}})
}

// appendRecord writes the entry's record, whose payload is in b, and commits it. It calls release
// once it no longer uses b.
func (s *Store) appendRecord(e *entry, sums checksum.Sums, b []byte, release func()) error {
	r := &e.rec
	if err := s.reserve(e); err != nil {
		release()
		return err
	}
	r.encode(b[:r.head], &s.super.uuid, sums)
	err := e.f.write(r.off, b)
	release()
	if err != nil {
		err = s.voidRecord(e, err)
	}
	if e2 := s.commit(e); err == nil {
		err = e2
	}
	return err
}

// voidRecord replaces a record that could not be written with a pad, so that the log can
// continue after it.
func (s *Store) voidRecord(e *entry, cause error) error {
	err := s.ioError("writing", cause)
	n := e.rec.span()
	e.rec = record{kind: kindPad, head: n, seg: e.rec.seg, off: e.rec.off, seq: e.rec.seq}
	var h [Align]byte
	e.rec.encode(h[:], &s.super.uuid, nil)
	if e2 := e.f.write(e.rec.off, h[:]); e2 != nil && s.Failed() == nil {
		return s.fail("writing", errors.Join(cause, e2))
	}
	return err
}

// Delete durably deletes up to MaxDelete blobs, and ignores missing ones. Their space is
// reclaimed later.
func (s *Store) Delete(ctx context.Context, keys []cluster.BlobKey) error {
	if len(keys) > MaxDelete {
		return fmt.Errorf("segment: deleting %d blobs at once: at most %d: %w", len(keys), MaxDelete, cluster.EINVAL)
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := ctx.Err(); err != nil {
		return err
	}
	there := make([]cluster.BlobKey, 0, len(keys))
	for _, k := range keys {
		_, _, err := s.idx.lookup(k)
		if err == cluster.ENOBLOB {
			continue
		}
		if err != nil {
			return err
		}
		there = append(there, k)
	}
	// Each tombstone must fit in the space that a segment reserves for tombstones.
	for most := int(s.spare-Align) / keySize; len(there) > 0; {
		n := min(most, len(there))
		if err := s.deleteSome(there[:n]); err != nil {
			return err
		}
		there = there[n:]
	}
	return nil
}

func (s *Store) deleteSome(keys []cluster.BlobKey) error {
	payload := appendTombstone(make([]byte, 0, len(keys)*keySize), keys)
	sums := checksum.Sums(nil).Append(payload)
	e := &entry{
		rec: record{
			kind: kindTombstone, head: headLen(len(payload)),
			info: Info{Len: uint32(len(payload)), CRC: sums.Whole(len(payload))},
		},
		keys: keys,
		wake: make(chan bool, 1),
	}
	s.beginRival(s.deletions, e)
	if err := s.put(ioqueue.Background, e, sums, [][]byte{payload}, func() { s.endRival(s.deletions, e) }); err != nil {
		return err
	}
	s.wakeUp()
	return nil
}
