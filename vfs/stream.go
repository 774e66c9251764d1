package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// maxStreamFiles bounds the files of a volume whose readers are tracked.
	maxStreamFiles = 4096
	// fileStreams is how many recent readers of one file every read is compared with; see crowd.go.
	fileStreams = 8
	// Clients keep several reads in flight, which arrive in any order. A read belongs
	// to a stream if it is at most reorderReads of its length away, or as far as the
	// stream has read, up to maxReorder bytes.
	reorderReads = 16
	maxReorder   = 8 << 20
	// wideRun is how many bytes a stream reads before whole frames are loaded for it.
	wideRun = 256 << 10
	// maxGrowth is how many times its ordinary size is added to the window of a reader that keeps waiting.
	maxGrowth = 3
)

// A stream is a run of nearby reads of a file. The zero value is an unused one.
type stream struct {
	start uint64 // offset of the first read
	next  uint64 // end of the furthest read
	gap   uint64 // bytes between the two that were skipped
	ahead uint64 // end of what was read ahead
	extra uint64 // the same for the part by which the window has grown

	lastLen  uint32 // length of the latest read
	lastRead uint32 // readers.reads at that time
	crowd    uint32 // about how many readers the file has, or 0 if the stream was not parked lately
	growth   uint8  // counts the waits for data that was being read ahead, up to maxGrowth
}

// run returns how many bytes the stream has read.
func (s *stream) run() uint64 { return s.next - s.start - s.gap }

// slack returns how far from s.next a read of n bytes may be.
func (s *stream) slack(n uint64) uint64 { return min(maxReorder, max(reorderReads*n, s.run())) }

func (s *stream) near(off, end uint64) bool { return s.within(s.slack(end-off), off, end) }

func (s *stream) within(slack, off, end uint64) bool {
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
	whole    bool   // also load to the end of each blob on hard disks
	guess    bool   // the stream has read less than two windows, so it may be only a glance
	from, to uint64 // range of the file to read ahead

	extraFrom, extraTo uint64 // a further range, to read ahead if there is room to spare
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
	p := readPlan{wide: w.fixed || run >= wideRun, guess: run < 2*w.bytes}
	p.whole = run >= blobcache.Frame && w.bytes >= cluster.MaxBlob
	if s.crowd > 0 { // more than its share of the cache would be evicted before it is read
		share := w.shared / uint64(s.crowd)
		length, p.wide = min(length, share), p.wide && share >= blobcache.Frame
		w.remote, p.whole = w.remote && share >= cluster.MaxBlob, p.whole && share >= cluster.MaxBlob
	}
	from, to := max(s.ahead, s.next), min(size, s.next+length)
	if w.remote && run >= wideRun { // whole blobs need the fewest requests
		to = min(size, (to+cluster.MaxBlob-1)/cluster.MaxBlob*cluster.MaxBlob)
	}
	if from < to && (to == size || to-from >= min(length/2, blobcache.Frame)) {
		p.from, p.to, s.ahead = from, to, to
	}
	if s.growth > 0 && s.crowd == 0 {
		p.extraFrom, p.extraTo = s.planExtra(w, size)
	}
	return p
}

// planExtra returns the range to read ahead beyond the ordinary window. It advances by whole blobs.
func (s *stream) planExtra(w window, size uint64) (from, to uint64) {
	length := min(w.bytes*uint64(1+s.growth), 2*s.run(), w.shared/2)
	from = max(s.extra, s.ahead, s.next)
	to = min(size, (s.next+length)/cluster.MaxBlob*cluster.MaxBlob)
	if length <= w.bytes || from >= to {
		return 0, 0
	}
	s.extra = to
	return from, to
}

// streamTable detects sequential readers of a volume's files. Its zero value is ready.
type streamTable struct {
	shards sharded[streamFiles]
	parked parkedStreams
}

type streamFiles map[Ino]*readers

// readers holds the streams of one file.
type readers struct {
	recent [fileStreams]stream // the most recently used first
	reads  uint32              // counts the file's reads, and wraps around
	// trust rises with each read that resumes a parked stream, and falls with each that begins a
	// stream. Random reads also resume one by chance, but fewer than half of them do.
	trust int8
}

// advance records a read of [off, end) of a file of size bytes.
func (t *streamTable) advance(ino Ino, w window, off, end, size uint64) (p readPlan) {
	shard := t.shards.lock(ino)
	if shard.part == nil {
		shard.part = streamFiles{}
	}
	file := shard.part.of(ino)
	file.reads++
	s, slot := t.streamOf(ino, file, off, end)
	oldest := file.recent[fileStreams-1]
	s.lastLen, s.lastRead = uint32(end-off), file.reads
	copy(file.recent[1:], file.recent[:slot])
	file.recent[0] = s
	if s.crowd == 0 || file.trust > 0 || s.run() >= provenRun*(end-off) {
		p = file.recent[0].plan(w, end-off, size)
	}
	if slot == fileStreams {
		t.parked.park(ino, oldest, shard)
	} else {
		shard.Unlock()
	}
	return p
}

// waited records that a read of [off, end) has waited for its data. That enlarges the window of a stream
// which is past its start, where every reader waits.
func (t *streamTable) waited(ino Ino, off, end uint64) {
	shard := t.shards.lock(ino)
	defer shard.Unlock()
	file := shard.part[ino]
	if file == nil {
		return
	}
	for i := range file.recent {
		s := &file.recent[i]
		if s.near(off, end) && end <= s.ahead && s.run() > cluster.MaxBlob {
			s.growth = min(s.growth+1, maxGrowth)
			return
		}
	}
}

// streamOf returns the stream of a read, with the read added, and the slot of file.recent that it frees.
// That is fileStreams if the oldest stream has to be parked.
func (t *streamTable) streamOf(ino Ino, file *readers, off, end uint64) (s stream, slot int) {
	for i := range file.recent {
		if file.recent[i].near(off, end) {
			s = file.recent[i]
			s.add(off, end)
			s.crowd -= (s.crowd + 15) / 16 // the other readers may have finished
			return s, i
		}
	}
	if last := fileStreams - 1; file.recent[last].next == 0 {
		return stream{start: off, next: end}, last
	}
	s, resumed := t.parked.resume(ino, off, end)
	if !resumed {
		file.trust = max(file.trust-1, -maxTrust)
		return stream{start: off, next: end}, fileStreams
	}
	file.trust = min(file.trust+1, maxTrust)
	s.crowd = min(file.reads-s.lastRead, maxParked) // each other reader has read about once meanwhile
	s.add(off, end)
	return s, fileStreams
}

// of returns a file's streams. If the shard is full, it forgets an arbitrary file.
func (files streamFiles) of(ino Ino) *readers {
	if streams := files[ino]; streams != nil {
		return streams
	}
	for victim := range files {
		if len(files) < maxStreamFiles/fileShards {
			break
		}
		delete(files, victim)
	}
	streams := new(readers)
	files[ino] = streams
	return streams
}
