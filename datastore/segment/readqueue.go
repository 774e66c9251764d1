package segment

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// Each read that waits for the disk occupies a thread and a buffer. Reads of blobs therefore pass
// the store's queue first. The watch sees only the reads that have passed, so a long queue is no
// hang. If the disk does hang, the callers of the running reads give up, and the queue drains.

// readLimit returns the depth of the queue for a class of disk. A hard disk reorders up to 32
// requests, and transfers 16 MiB in about 100 ms.
func readLimit(class cluster.DiskClass) ioqueue.Cost {
	if class == cluster.HDD {
		return ioqueue.Cost{Reads: 32, Bytes: 16 << 20}
	}
	return ioqueue.Cost{Reads: 64, Bytes: 64 << 20}
}

// SetDiskClass adapts the number of concurrent reads and small writes to the disk. A new store assumes an SSD.
func (s *Store) SetDiskClass(class cluster.DiskClass) {
	s.readQueue.SetLimit(readLimit(class))
	s.staging.small.SetLimit(readLimit(class))
	s.diskClass.Store(uint32(class))
}

// DiskClass returns the class that SetDiskClass has set, or AnyDisk.
func (s *Store) DiskClass() cluster.DiskClass { return cluster.DiskClass(s.diskClass.Load()) }

// ReadQueue describes the queue of the disk's reads.
func (s *Store) ReadQueue() ioqueue.Stats { return s.readQueue.Stats() }

// admitRead waits for the turn of a read of n bytes. The caller must not have called enter, because
// Close would wait for it. It passes the result to readQueue.Leave.
func (s *Store) admitRead(ctx context.Context, n uint32) (ioqueue.Cost, error) {
	cost := ioqueue.Cost{Reads: 1, Bytes: int64(min(n, MaxPayload))}
	if err := s.readQueue.Enter(ctx, ioqueue.UserOf(ctx), cost); err != nil {
		return cost, fmt.Errorf("segment: disk %s: %w", s.dir, err)
	}
	return cost, nil
}
