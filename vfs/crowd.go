package vfs

import "math/bits"

// A file may have more readers than the fileStreams that every read searches. The streams that drop
// out there are parked in a table of the volume, under the region of the file in which they ended.
// A read finds its stream by its own offset, at the same cost for any number of readers.

const (
	// maxParked bounds the parked streams of a volume. A full table forgets arbitrary streams, so
	// that read-ahead declines gradually with even more readers.
	maxParked = 16384
	// regionReads is the size of a region in reads, which count as at least minRegionRead bytes.
	regionReads   = 16
	minRegionRead = 128 << 10
	// maxTrust bounds readers.trust in both directions.
	maxTrust = 8
	// provenRun is the number of reads after which a stream is not the result of chance.
	provenRun = 16
)

// A region is an aligned range of a file that holds at most one parked stream.
type region struct {
	ino   Ino
	shift uint64 // the logarithm of its size; a smaller type would add padding, which slows hashing
	index uint64
}

// regionOf returns the region around an offset, for reads of n bytes.
func regionOf(ino Ino, off, n uint64) region {
	shift := uint64(bits.Len64(regionReads*max(n, minRegionRead) - 1))
	return region{ino, shift, off >> shift}
}

// parkedStreams is the table of a volume. Its locks are taken after those of the streamTable.
type parkedStreams struct{ shards sharded[map[region]stream] }

// lock locks the shard of a region. The regions of one file are spread over all shards.
func (t *parkedStreams) lock(r region) *shard[map[region]stream] {
	const golden = 0x9e3779b97f4a7c15
	return t.shards.lock(Ino((uint64(r.ino)*golden + r.index) * golden >> 32))
}

// park adds a stream that has dropped out of a file's recent ones, and unlocks the file's shard. It does
// that as soon as it has the region's lock: other reads of the file proceed, but none can miss the stream.
func (t *parkedStreams) park(ino Ino, s stream, file *shard[streamFiles]) {
	r := regionOf(ino, s.next, uint64(s.lastLen))
	shard := t.lock(r)
	defer shard.Unlock()
	file.Unlock()
	if shard.part == nil {
		shard.part = map[region]stream{}
	}
	shard.part[r] = s
	if len(shard.part) > maxParked/fileShards {
		for victim := range shard.part {
			delete(shard.part, victim)
			break
		}
	}
}

// resume removes and returns the stream that a read of [off, end) continues, if there is one.
func (t *parkedStreams) resume(ino Ino, off, end uint64) (s stream, ok bool) {
	n := end - off
	reach := regionReads / 2 * n
	last := regionOf(ino, end+reach, n)
	for r := regionOf(ino, off-min(off, reach), n); r.index <= last.index && !ok; r.index++ {
		shard := t.lock(r)
		s = shard.part[r]
		// The table is dense, so the usual slack would match most random reads.
		ok = s.within(min(reach, max(2*n, s.run()/4)), off, end)
		if ok {
			delete(shard.part, r)
		}
		shard.Unlock()
	}
	return s, ok
}
