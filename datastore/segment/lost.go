package segment

import (
	"errors"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A check of the file system can remove a segment, shorten it or empty it. The index must then stop
// listing the lost records, because a census, a repeated put and the garbage collector all take an
// entry as proof of a copy. The names, sizes and headers of the files show which segments are
// affected, so an intact segment costs no further read.
//
// The administrator may put the file back later. Its blobs may be the last copies, but a segment
// without entries would be freed. The batch that drops an entry therefore also marks its segment as
// unlisted, and each load searches the unlisted segments for blobs that the index lacks. That can
// bring back a deleted blob, which is an orphan for the garbage collector. Neither step changes a
// segment, so a crash only makes the next load repeat them.

// unlistedEnd, as the end of a full segment in the index, marks the segment as unlisted. A segment
// that really ends there only costs a needless search. The mark must lie beyond the header: after a
// rollback, release 0.5 could otherwise take the segment for an empty spare, and overwrite it.
const unlistedEnd = 2 * Align

// A fileState is what a load has found of a segment's file.
type fileState struct {
	size   int64
	header uint32 // the number in the header, or 0 if the header is corrupt
	short  bool   // the file is smaller than it was allocated
	free   bool   // the header is that of a free segment
	stamp  stamp  // zero unless the file is intact; see summary.go
}

// damaged reports, during a load, whether the segment's file may have lost records.
func (g *seg) damaged() bool {
	return g.found.header != g.no || g.found.short || g.found.size < g.end
}

// holds reports whether the record of an entry is still in its segment. It assumes so if the
// record cannot be read now.
func (s *Store) holds(info Info, loc location) bool {
	g := s.segs[loc.seg]
	if g == nil || loc.off+spanLen(int(info.Len)) > g.found.size {
		return false
	}
	if g.found.header == g.no {
		return true
	}
	f, err := s.files.get(g.no)
	if err != nil {
		return true
	}
	defer f.drop()
	head := make([]byte, headLen(int(info.Len)))
	if f.readFull(head, loc.off) != nil {
		return true
	}
	_, ok := s.decodeAt(head, info, loc)
	return ok
}

// loadBlobs counts the blobs of the index, and drops the entries whose records are lost.
func (s *Store) loadBlobs() error {
	lost, segments := 0, map[string]bool{}
	var dropErr error
	err := s.ascend([]byte{keyBlob}, nil, func(info Info, loc location) bool {
		if s.holds(info, loc) {
			s.countBlob(s.segs[loc.seg], info)
			return true
		}
		lost++
		segments[fileName(segPrefix, loc.seg)] = true
		dropErr = s.updateIndex(func(b indexBatch) error {
			return errors.Join(b.setSealed(loc.seg, unlistedEnd), b.deleteBlob(info.Key))
		})
		return dropErr == nil
	})
	if lost > 0 {
		const maxNamed = 20
		names := slices.Sorted(maps.Keys(segments))
		s.log.Error("segments are missing or damaged; their replicas are lost", event.Disk.Attr(),
			"blobs", lost, "total", len(names), "segment", names[:min(len(names), maxNamed)])
	}
	return errors.Join(err, dropErr)
}

func (s *Store) countBlob(g *seg, info Info) {
	n := spanLen(int(info.Len))
	g.live += n
	s.blobs.Add(1)
	s.keySums.add(info.Key)
	s.used.Add(uint64(n))
}

// updateIndex commits the changes of update atomically.
func (s *Store) updateIndex(update func(indexBatch) error) error {
	b := s.idx.db.newBatch()
	defer b.Close()
	if err := update(b); err != nil {
		return err
	}
	return b.commit()
}

// listedEnd returns the end to record for the segment that the index is leaving.
func (s *Store) listedEnd() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.segs[s.pos.seg]; g == nil || g.unlisted {
		return unlistedEnd
	}
	return s.pos.off
}

// searchUnlisted adds the blobs of the unlisted segments to the index. It follows the replay.
func (s *Store) searchUnlisted() error {
	for _, no := range slices.Sorted(maps.Keys(s.segs)) {
		g := s.segs[no]
		if !g.unlisted || no > s.pos.seg {
			continue
		}
		s.reportStep("searching damaged or returned segments", 0, 0)
		g.sealed = true // new records would be lost if the complete file were put back
		switch err := s.search(g); {
		case isDiskError(err):
			g.kept = true
			s.log.Warn("failed to search a segment for its blobs; keeping it", "segment", no, "err", err)
		case err != nil:
			return err
		case g.live == 0 && g.found.header != 0 && g.found.header != no:
			delete(s.segs, no)
			s.log.Error("a segment has another segment's name, and is ignored until it is renamed", event.Disk.Attr(),
				"segment", fileName(segPrefix, no), "to", fileName(segPrefix, g.found.header))
		}
	}
	return nil
}

// search adds the blobs of a segment to the index. The segment stays unlisted unless its file is complete.
func (s *Store) search(g *seg) error {
	if err := s.syncSegment(g.no); err != nil {
		return err
	}
	f, err := s.segmentToReplay(g.no)
	if err != nil {
		return err
	}
	g.f = f
	defer g.closeFile()
	sc := scanner{s: s, g: g}
	defer sc.close()
	before := s.blobs.Load()
	for off := int64(Align); ; {
		e, err := sc.next(off)
		if err != nil {
			return err
		}
		if e == nil {
			break
		}
		off = e.rec.end()
		g.end = max(g.end, off)
		if e.rec.kind != kindBlob {
			continue
		}
		if err := s.adopt(g, &e.rec); err != nil {
			return err
		}
	}
	if n := s.blobs.Load() - before; n > 0 {
		s.log.Info("found blobs in a segment that has returned", "segment", g.no, "blobs", n)
	}
	end := int64(unlistedEnd)
	if !g.damaged() && g.found.size >= s.segSize {
		g.unlisted = false
		end = g.end
	}
	return s.updateIndex(func(b indexBatch) error { return b.setSealed(g.no, end) })
}

// adopt accounts for a blob record that the index may not know. The record becomes the blob's
// copy, or dead if the blob has been stored again.
func (s *Store) adopt(g *seg, r *record) error {
	here := location{seg: r.seg, off: r.off, seq: r.seq}
	if dead, err := s.idx.isHole(here); dead || err != nil {
		return err
	}
	_, listed, err := s.idx.lookup(r.info.Key)
	switch {
	case err == nil && listed == here:
		return nil
	case err == nil:
		g.dead += r.span()
		s.dead.Add(r.span())
		return s.updateIndex(func(b indexBatch) error { return b.setSpan(keyHole, span{seg: r.seg, off: r.off, n: r.span()}) })
	case err != cluster.ENOBLOB:
		return err
	}
	data, err := s.readAt(ioqueue.Background, r.info, here, 0, r.info.Len, nil)
	if errors.Is(err, cluster.ECORRUPT) {
		return nil // a crash may have torn the record
	}
	if err != nil {
		return err
	}
	data.Release()
	s.countBlob(g, r.info)
	return s.updateIndex(func(b indexBatch) error { return b.setBlob(r) })
}
