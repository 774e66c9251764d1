package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// maxStreamFiles bounds the files of a volume whose readers are tracked.
	maxStreamFiles = 4096
	// fileStreams is how many readers of one file are told apart.
	fileStreams = 8
	// Clients keep several reads in flight, which arrive in any order. A read belongs
	// to a stream if it is at most reorderReads of its length away, or as far as the
	// stream has read, up to maxReorder bytes.
	reorderReads = 16
	maxReorder   = 8 << 20
	// wideRun is how many bytes a stream reads before whole frames are loaded for it.
	wideRun = 256 << 10
)

// A stream is a run of nearby reads of a file. The zero value is an unused one.
type stream struct {
	start uint64 // offset of the first read
	next  uint64 // end of the furthest read
	gap   uint64 // bytes between the two that were skipped
	ahead uint64 // end of what was read ahead
}

// run returns how many bytes the stream has read.
func (s *stream) run() uint64 { return s.next - s.start - s.gap }

// slack returns how far from s.next a read of n bytes may be.
func (s *stream) slack(n uint64) uint64 { return min(maxReorder, max(reorderReads*n, s.run())) }

func (s *stream) near(off, end uint64) bool {
	slack := s.slack(end - off)
	return s.next != 0 && off <= s.next+slack && end+slack >= s.next
}

// add records a read that is near s.
func (s *stream) add(off, end uint64) {
	switch {
	case off == s.start, s.gap > 2*s.slack(end-off): // the reader starts over, or is not sequential
		*s = stream{start: off, next: end}
	case end > s.next:
		s.gap += max(off, s.next) - s.next
		s.next = end
	case off < s.start:
		s.gap += s.start - min(end, s.start)
		s.start = off
	default:
		s.gap -= min(s.gap, end-off)
	}
}

// A readPlan says what to load for a read besides its own bytes.
type readPlan struct {
	wide     bool   // load to the end of each frame
	from, to uint64 // range of the file to read ahead
}

// plan decides what to load after a read of n bytes of a file of size bytes. An adaptive
// window grows with the run, so that a wrong guess costs little.
func (s *stream) plan(w window, n, size uint64) readPlan {
	reads := uint64(3) // that make a stream sequential
	if s.start == 0 {
		reads--
	}
	if w.fixed {
		reads--
	}
	run := s.run()
	if run < reads*n || run < 3*s.gap {
		return readPlan{}
	}
	length := w.bytes
	if !w.fixed {
		length = min(length, 2*run)
	}
	p := readPlan{wide: w.fixed || run >= wideRun}
	from, to := max(s.ahead, s.next), min(size, s.next+length)
	if w.remote && run >= wideRun { // whole blobs need the fewest requests
		to = min(size, (to+cluster.MaxBlob-1)/cluster.MaxBlob*cluster.MaxBlob)
	}
	if from < to && (to == size || to-from >= min(length/2, blobcache.Frame)) {
		p.from, p.to, s.ahead = from, to, to
	}
	return p
}

// streamTable detects sequential readers of a volume's files. Its zero value is ready.
type streamTable struct{ shards sharded[streamFiles] }

// streamFiles holds the streams of each file, the most recently used first.
type streamFiles map[Ino]*[fileStreams]stream

// advance records a read of [off, end) of a file of size bytes.
func (t *streamTable) advance(ino Ino, w window, off, end, size uint64) readPlan {
	shard := t.shards.lock(ino)
	defer shard.Unlock()
	if shard.part == nil {
		shard.part = streamFiles{}
	}
	streams := shard.part.of(ino)
	s, slot := stream{start: off, next: end}, fileStreams-1
	for i := range streams {
		if streams[i].near(off, end) {
			s, slot = streams[i], i
			s.add(off, end)
			break
		}
	}
	copy(streams[1:], streams[:slot])
	streams[0] = s
	return streams[0].plan(w, end-off, size)
}

// of returns a file's streams. If the shard is full, it forgets an arbitrary file.
func (files streamFiles) of(ino Ino) *[fileStreams]stream {
	if streams := files[ino]; streams != nil {
		return streams
	}
	for victim := range files {
		if len(files) < maxStreamFiles/fileShards {
			break
		}
		delete(files, victim)
	}
	streams := new([fileStreams]stream)
	files[ino] = streams
	return streams
}
