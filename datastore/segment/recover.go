package segment

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/fsync"
)

// replayCheckpoint is how many segments a long replay reads between saving and
// logging its progress.
const replayCheckpoint = 256

// recover opens the segments and brings the index up to the end of the log.
func (s *Store) recover() error {
	if err := s.loadSegments(); err != nil {
		return err
	}
	nos := slices.Sorted(maps.Keys(s.segs))
	first, _ := slices.BinarySearch(nos, s.pos.seg)
	nos = nos[first:]
	// Sync the segments to replay, so that another crash cannot lose records that the index
	// refers to.
	for i, no := range nos {
		s.reportStep("syncing the log", i, len(nos))
		if err := s.syncSegment(no); err != nil {
			return fmt.Errorf("fsync: %w", err)
		}
	}
	step := "updating the index"
	if s.pos.seg == 0 {
		step = "rebuilding the index"
	}
	for i, no := range nos {
		s.reportStep(step, i, len(nos))
		// Only the last two segments with records may have some that were not
		// synced (see behind), and an empty one that was ready may follow.
		unsynced := i+3 >= len(nos)
		if err := s.replay(s.segs[no], unsynced); err != nil {
			return err
		}
		if (i+1)%replayCheckpoint == 0 && s.mode == readWrite {
			s.log.Info("replaying segments into the index", "done", i+1, "total", len(nos))
			if err := s.flushIndex(); err != nil && !outOfSpace(err) {
				return err
			}
		}
	}
	if err := s.searchUnlisted(); err != nil {
		return err
	}
	s.arrange(slices.Collect(maps.Keys(s.segs)))
	s.reportCorruptHeaders()
	s.tallyAll()
	s.applied.Store(s.pos.seg)
	// Skip far ahead in the sequence. A record from before the crash that replay did not find,
	// because an earlier one was torn, must never be accepted after the records that are written
	// from now on.
	s.seq = max(s.seq, s.pos.seq) + 1<<32
	if s.mode == readOnly {
		return nil
	}
	return s.openTail()
}

// reportCorruptHeaders logs the segments in use that lack their header. The empty spare is none of them:
// its file is named before its header is written, so a crash can leave it without one.
func (s *Store) reportCorruptHeaders() {
	for no, g := range s.segs {
		if g.found.header != no && g != s.next {
			// Each record's header names its segment, so the records could still be validated.
			s.log.Warn("segment header is corrupt; scanned its records", "segment", fileName(segPrefix, no))
		}
	}
}

// openTail opens the segments that receive the next records.
func (s *Store) openTail() (err error) {
	for _, g := range []*seg{s.active, s.next} {
		if g == nil {
			continue
		}
		if g.f, err = s.openSegment(g.no); err != nil {
			return err
		}
	}
	if s.next == nil {
		return nil
	}
	// A sync may have failed while this segment was made. The disk may then lack its name, or still have the
	// header of a free segment, which would hide its future records.
	if err := fsync.DirOn(s.fs, s.dir); err != nil {
		return err
	}
	if s.next.found.short {
		if err := s.next.f.allocate(s.segSize); err != nil && !outOfSpace(err) {
			return err
		}
	}
	if err := s.writeHeader(s.next.f, s.next.no); err != nil {
		return err
	}
	return s.next.f.Sync()
}

// segmentToReplay opens a segment as the load's mode allows. The caller drops it.
func (s *Store) segmentToReplay(no uint32) (*file, error) {
	if s.mode == readWrite {
		return s.openSegment(no)
	}
	f, err := s.fs.Open(s.segmentPath(no))
	if err != nil {
		return nil, err
	}
	return newFile(f), nil
}

// readLog reads from a segment that is being loaded. If the store is only to be read, a bad sector reads as
// zeros, so that it costs one record and not all the others.
func (s *Store) readLog(f vfs.File, p []byte, off int64) error {
	defer s.opts.Progress.advance()
	err := readFullAt(f, p, off)
	if err == nil || s.mode == readWrite {
		return err
	}
	for block := range slices.Chunk(p, Align) {
		if err := readFullAt(f, block, off); err != nil {
			if !isDiskError(err) || s.readsFail() != nil {
				return err
			}
			clear(block)
		}
		off += Align
	}
	return nil
}

// syncSegment makes sure that replay reads only what is durable. After a failed sync, the page cache can
// hold records that are not on the disk, and that no later sync writes. Such a record must not enter the
// index, because a repeated put would be acknowledged without a write.
func (s *Store) syncSegment(no uint32) error {
	if err := s.interrupted(); err != nil {
		return err
	}
	f, err := s.segmentToReplay(no)
	if err != nil {
		return err
	}
	defer f.drop()
	if s.mode == readWrite {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return f.dropCache()
}

// interrupted returns the reason to abandon recovery, if there is one.
func (s *Store) interrupted() error {
	select {
	case <-s.stop:
		return errClosed
	default:
	}
	if s.mode == readWrite {
		return cmp.Or(s.loadFailure(), s.indexWriteError(), s.idx.admit())
	}
	if s.idx.unflushed.Load() >= maxUnflushed {
		return errors.New("the index lacks too many records to keep them in memory")
	}
	return nil
}

// loadSegments finds the segments, and sets their counters as of the index's position.
func (s *Store) loadSegments() (err error) {
	if s.pos, err = s.idx.position(); err != nil {
		return s.suspectIndex(err)
	}
	sum, err := s.readSummary()
	if err != nil {
		return s.suspectIndex(err)
	}
	if err := s.listSegments(sum); err != nil {
		return err
	}
	s.lastNo = max(s.lastNo, s.pos.seg) // the newest segment may be missing
	if s.matchesSummary(sum) {
		s.countFromSummary(sum)
	} else if err := s.countFromIndex(); err != nil {
		return s.suspectIndex(err)
	}
	return s.suspectIndex(s.countDead())
}

// suspectIndex returns the result of loading a part of the index, and asks for a new index if that may help.
func (s *Store) suspectIndex(err error) error {
	if err != nil && s.indexIsToBlame(err) {
		s.indexCorrupt(err)
	}
	return err
}

// listSegments examines the files, and tells free segments from those of the log.
func (s *Store) listSegments(sum summary) error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return err
	}
	names = segmentFiles(names)
	for i, name := range names {
		s.reportStep("checking the files", i, len(names))
		no, _ := parseName(name, segPrefix)
		freeNo, isFree := parseName(name, freePrefix)
		s.lastNo = max(s.lastNo, no, freeNo)
		if err := s.interrupted(); err != nil {
			return err
		}
		found, err := s.inspectIfChanged(name, no, sum)
		if err != nil {
			return err
		}
		if isFree || found.free {
			s.free = append(s.free, name)
			continue
		}
		s.segs[no] = &seg{no: no, end: Align, found: found}
	}
	return nil
}

// inspect reads the attributes and the header of a file that should be segment no, or free if no is 0.
func (s *Store) inspect(name string, no uint32) (fileState, error) {
	f, err := s.fs.Open(s.fs.PathJoin(s.dir, name))
	if err != nil {
		return fileState{}, err
	}
	var h [Align]byte
	stat, statErr := f.Stat() // first, so that the stamp covers no change that the read has missed
	preallocated := f.Fd() != vfs.InvalidFd
	if err := cmp.Or(statErr, s.readLog(f, h[:], 0), f.Close()); err != nil {
		return fileState{}, fmt.Errorf("reading %s: %w", name, err)
	}
	if err := checkSegmentVersion(h[:], &s.super.uuid); err != nil {
		return fileState{}, fmt.Errorf("%s: %w", name, err)
	}
	magic, has := decodeSegmentHeader(h[:], &s.super.uuid)
	found := fileState{size: stat.Size(), header: has, short: preallocated && stat.Size() < s.segSize, free: magic == freeMagic}
	if magic == segmentMagic && has == no && !found.short {
		found.stamp = stampOf(stat)
	}
	return found, nil
}

// countFromIndex finds each segment's end and blobs by a scan of the index.
func (s *Store) countFromIndex() error {
	s.reportStep("reading the index", 0, 0)
	if err := s.replaceSummary(nil); err != nil {
		return err
	}
	err := each(s.idx.db, keySealed, func(k, v []byte) error {
		if g := s.segs[parseSpan(append(k, 0, 0, 0, 0), v).seg]; g != nil {
			g.sealed = true
			if end := parseLen(v); end == unlistedEnd {
				g.unlisted = true
			} else {
				g.end = end
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if g := s.segs[s.pos.seg]; g != nil {
		g.end = max(g.end, s.pos.off)
	}
	for no, g := range s.segs {
		passedOver := no < s.pos.seg && !g.sealed
		g.unlisted = g.unlisted || passedOver || g.damaged()
	}
	return s.loadBlobs()
}

// countDead counts the holes and tombstones that wait for Reclaim.
func (s *Store) countDead() error {
	err := each(s.idx.db, keyHole, func(k, v []byte) error {
		h := parseSpan(k, v)
		if g := s.segs[h.seg]; g != nil {
			g.dead += h.n
		}
		s.dead.Add(h.n)
		return nil
	})
	if err != nil {
		return err
	}
	return each(s.idx.db, keyTomb, func(k, v []byte) error {
		t := parseSpan(k, v)
		if g := s.segs[t.seg]; g != nil {
			g.tombs += t.n
		}
		return nil
	})
}

// replay brings the index up to the end of a segment's records.
func (s *Store) replay(g *seg, unsynced bool) error {
	if err := s.interrupted(); err != nil {
		return err
	}
	f, err := s.segmentToReplay(g.no)
	if err != nil {
		return err
	}
	g.f = f
	defer g.closeFile()
	off := int64(Align)
	if s.pos.seg == g.no {
		off = s.pos.off
	}
	found := 0
	var batch []*entry
	flush := func() error {
		err := s.applyReplayed(batch)
		batch = batch[:0]
		return err
	}
	sc := scanner{s: s, g: g, check: unsynced, seq: s.pos.seq}
	defer sc.close()
	for {
		e, err := sc.next(off)
		if err != nil {
			return err
		}
		if e == nil {
			break
		}
		off = e.rec.end()
		g.end = off
		found++
		if batch = append(batch, e); len(batch) == 256 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if found > 0 {
		s.log.Info("read records of the log", "segment", g.no, "records", found)
	}
	return flush()
}

// applyReplayed applies replayed records. If the index already has an older record of the same
// blob, that record becomes dead.
func (s *Store) applyReplayed(batch []*entry) error {
	for _, e := range batch {
		if e.rec.kind == kindBlob {
			info, loc, err := s.idx.lookup(e.rec.info.Key)
			if err != nil && err != cluster.ENOBLOB {
				return err
			}
			if err == nil && loc == (location{e.rec.seg, e.rec.off, e.rec.seq}) {
				continue
			}
			if err == nil {
				b := s.idx.db.newBatch()
				if err = s.kill(b, info, loc); err == nil {
					err = b.commit()
				}
				b.Close()
				if err != nil {
					return err
				}
			}
		}
		if err := s.apply([]*entry{e}); err != nil {
			return err
		}
	}
	return nil
}

// arrange sets which segment is active, next, sealed and free, after replay.
func (s *Store) arrange(nos []uint32) {
	slices.Sort(nos)
	last := -1
	for i, no := range nos {
		if s.segs[no].end > Align || no <= s.pos.seg {
			last = i
		}
	}
	for i, no := range nos {
		g := s.segs[no]
		switch {
		case i < last:
			g.sealed = true
		case i == last:
			// The segment cannot be active if the index records it as full. Nor can it if its successor
			// is missing, because replay would reject the successor's records after newer ones.
			successorMissing := i+1 < len(nos) && nos[i+1] != no+1
			g.sealed = g.sealed || successorMissing
			if !g.sealed {
				s.active = g
				g.holes = g.end - Align - g.live - g.dead - g.tombs
			}
		case s.next == nil:
			s.next = g
			g.unlisted = false // openTail repairs its file
		default:
			// The segment is empty, and one spare is enough.
			delete(s.segs, no)
			s.free = append(s.free, fileName(segPrefix, no))
		}
	}
}

// A scanner finds a segment's records.
type scanner struct {
	s     *Store
	g     *seg
	check bool // also verify the payloads of blobs
	seq   uint64
	buf   *bufpool.Buffer
	at    int64 // offset of buf in the segment
	have  int

	headersOnly bool // read no payloads, and so erase no records
}

func (sc *scanner) close() {
	if sc.buf != nil {
		sc.buf.Release()
	}
}

const scanSize = 256 << 10

// bytes returns n ≤ scanSize bytes at off, or fewer at the segment's end. They
// are valid until the next call.
func (sc *scanner) bytes(off int64, n int) ([]byte, error) {
	if sc.buf == nil {
		sc.buf = bufpool.Get(scanSize)
	}
	if off < sc.at || off+int64(n) > sc.at+int64(sc.have) {
		sc.at, sc.have = off, 0
		k := min(scanSize, sc.s.segSize-off)
		if err := sc.s.readLog(sc.g.f, sc.buf.B[:k], off); err != nil {
			return nil, fmt.Errorf("reading segment %d at %d: %w", sc.g.no, off, err)
		}
		sc.have = int(k)
	}
	return sc.buf.B[off-sc.at : min(off-sc.at+int64(n), int64(sc.have))], nil
}

// next returns the first valid record at or after off, or nil at the end of the segment. It
// skips holes and corrupt records.
func (sc *scanner) next(off int64) (*entry, error) {
	for ; off+Align <= sc.s.segSize; off += Align {
		b, err := sc.bytes(off, Align)
		if err != nil {
			return nil, err
		}
		n, ok := sumsLen(b)
		if !ok {
			if isZero(b) {
				if to := sc.g.f.nextData(off, sc.s.segSize); to > off {
					off = to - Align
				}
			}
			continue
		}
		if b, err = sc.bytes(off, headerSize+n); err != nil {
			return nil, err
		}
		e := new(entry)
		sums, ok := e.rec.decode(b, &sc.s.super.uuid, sc.g.no, off)
		if !ok || e.rec.end() > sc.s.segSize {
			continue
		}
		// A pad that replaces a dead blob has sequence number 0.
		if e.rec.seq < sc.seq && (e.rec.kind != kindPad || e.rec.seq != 0) {
			continue
		}
		cutOff := e.rec.kind == kindBlob && e.rec.end() > sc.g.found.size
		if cutOff && !sc.check {
			continue
		}
		good, err := sc.payload(e, append(checksum.Sums(nil), sums...))
		if err != nil {
			return nil, err
		}
		if !good {
			if sc.check { // any crash can tear the last writes
				sc.s.log.Info("dropped an incomplete record at the end of the log", "segment", sc.g.no, "offset", off)
			} else {
				sc.s.log.Warn("dropped a corrupt record", "segment", sc.g.no, "offset", off)
			}
			if err := sc.void(off); err != nil {
				return nil, err
			}
			continue
		}
		sc.seq = max(sc.seq, e.rec.seq+1)
		return e, nil
	}
	return nil, nil
}

// payload verifies the record's payload if required, and parses a tombstone's keys.
func (sc *scanner) payload(e *entry, sums checksum.Sums) (bool, error) {
	r := &e.rec
	if sc.headersOnly || r.kind == kindPad || r.kind == kindBlob && !sc.check {
		return true, nil
	}
	p := bufpool.Get(int(r.info.Len))
	defer p.Release()
	if err := sc.s.readLog(sc.g.f, p.B, r.off+r.head); err != nil {
		return false, fmt.Errorf("reading segment %d at %d: %w", r.seg, r.off, err)
	}
	if sums.Verify(p.B) >= 0 {
		return false, nil
	}
	if r.kind == kindTombstone {
		e.keys = parseTombstone(p.B)
	}
	return true, nil
}

// void erases a corrupt record's header, so that a later scan that does not verify payloads
// cannot accept it.
func (sc *scanner) void(off int64) error {
	if sc.s.mode == readOnly {
		return nil
	}
	sc.have = 0
	err := sc.g.f.write(off, zeros[:Align])
	if err == nil {
		err = sc.g.f.SyncData()
	}
	if err != nil {
		return fmt.Errorf("wiping a damaged record of segment %d at %d: %w", sc.g.no, off, err)
	}
	return nil
}

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }
