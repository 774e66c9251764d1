package disklog

import (
	"errors"
	"os"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
)

// A segment is deleted only with its last entry, so an idle log could hold a whole segment
// of removed entries. If they fill minRemoved bytes or half a segment, and the rest of the
// log has at most half as many bytes and at most maxRelocated, that rest is copied to a new segment.
const (
	minRemoved   = 512 << 10
	maxRelocated = 4 << 20
)

// relocate frees the removed entries in the first segment if that is cheap. After an error
// the log is as before.
func (w *WAL) relocate() error {
	head := &w.segments[0]
	if head.MinIndex >= head.next() {
		return nil
	}
	removed := int64(head.refs[head.MinIndex-head.BaseIndex].offset)
	if removed < min(minRemoved, int64(w.segmentSize/2)) || w.Size()-removed > min(removed/2, maxRelocated) {
		return nil
	}
	return w.rewrite()
}

// Rewrite copies the log to one new segment, so that its files hold no removed entry. The log
// must be short enough for that.
func (w *WAL) Rewrite() error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	if err := w.restoreTable(); err != nil {
		return err
	}
	if _, last := w.bounds(); last == 0 {
		return w.commit(nil)
	}
	return w.rewrite()
}

func (w *WAL) rewrite() error {
	first, last := w.bounds()
	logs := make([]*raft.Log, 0, last-first+1)
	for index := first; index <= last; index++ {
		l := new(raft.Log)
		if err := w.GetLog(index, l); err != nil {
			return err
		}
		logs = append(logs, l)
	}
	s, err := createSegment(w.dir, types.SegmentInfo{
		ID: w.nextID, BaseIndex: first, MinIndex: first, Codec: codec.ID(), SizeLimit: w.segmentSize, CreateTime: time.Now(),
	})
	if err != nil {
		return err
	}
	w.nextID++
	if s.refs, err = encodeBatch(&w.buf, s.SegmentInfo, 0, logs); err == nil {
		s.end = int64(w.buf.Len())
		err = s.write(w.buf.Bytes(), 0)
	}
	if err != nil {
		return errors.Join(err, s.file.Close(), os.Remove(s.file.Name()))
	}
	if err := w.commit([]segmentFile{s}); err != nil {
		return errors.Join(err, s.file.Close()) // the stored table may list the file
	}
	w.mark = watermark{s.ID, last, logs[len(logs)-1].Term}
	w.markFile.write(w.mark)
	return nil
}
