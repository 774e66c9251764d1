package disklog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/syncwrite"
)

// WALDir is the subdirectory of a log directory that holds a WAL.
const WALDir = "wal"

const (
	maxSegmentSize = 1 << 30 // offsets have 32 bits, and the last batch may overshoot
	maxIdleBuffer  = 4 << 20 // a larger encoding buffer is not kept for the next append
)

// A WAL is a log in segment files, with one sync per append. A bbolt file holds
// the segment table, the term and the vote. Rotation and truncation prepare their
// files first and take effect with one commit of the table.
//
// The files are interchangeable with those of hashicorp/raft-wal v0.4.2. That
// library's writer is not used because it cannot recover from an interrupted
// rotation and takes corruption for the end of the log.
type WAL struct {
	dir         string
	segmentSize uint32
	markFile    markFile
	size        atomic.Int64 // see Size

	writeMu    sync.Mutex // taken before mu
	meta       metadb.BoltMetaDB
	metaFile   boltFile
	nextID     uint64
	tableStale bool // a commit failed: the stored table may differ from segments
	mark       watermark
	buf        bytes.Buffer
	writer     syncwrite.Writer

	mu       sync.RWMutex // never held during a write to disk
	segments []segmentFile
}

// OpenWAL opens or creates the WAL in the log directory dir and verifies it.
func OpenWAL(dir string, segmentSize int) (*WAL, error) {
	w := &WAL{dir: filepath.Join(dir, WALDir), segmentSize: uint32(min(segmentSize, maxSegmentSize))}
	w.metaFile.path = filepath.Join(w.dir, metadb.FileName)
	if err := os.MkdirAll(w.dir, 0o700); err != nil {
		return nil, err
	}
	if err := w.load(dir); err != nil {
		_ = w.Close()
		return nil, err
	}
	return w, nil
}

func (w *WAL) load(logDir string) error {
	if err := w.metaFile.checkHeaders(logDir); err != nil {
		return err
	}
	var table types.PersistentState
	err := w.metaFile.guard(func() (err error) {
		if table, err = w.meta.Load(w.dir); errors.Is(err, types.ErrCorrupt) {
			err = fmt.Errorf("%w: %s: %w", ErrCorrupt, w.metaFile.path, err)
		}
		return err
	})
	if err != nil {
		return err
	}
	if w.markFile.file, err = os.OpenFile(filepath.Join(w.dir, watermarkFile), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	if w.mark, err = readWatermark(w.markFile.file); err != nil {
		return err
	}
	w.nextID = table.NextSegmentID
	if w.mark.index > 0 && w.mark.segment >= w.nextID {
		w.nextID, w.tableStale = w.mark.segment+1, true
		loss := Loss{Reason: w.metaFile.path + " lacks the newest log segment", Index: w.mark.index, Term: w.mark.term}
		if err := RecordLoss(logDir, loss); err != nil {
			return err
		}
	}
	for i, info := range table.Segments {
		sealed := !info.SealTime.IsZero()
		if info.Codec != codec.ID() || info.MinIndex < info.BaseIndex || sealed == (i == len(table.Segments)-1) ||
			sealed && (info.MaxIndex+1 < info.BaseIndex || info.MaxIndex+1 != table.Segments[i+1].BaseIndex) {
			return fmt.Errorf("%w: invalid record of segment %d in %s", ErrCorrupt, info.ID, w.metaFile.path)
		}
		synced := info.MaxIndex
		if !sealed && info.ID == w.mark.segment {
			synced = w.mark.index
		}
		if info.MinIndex > info.BaseIndex { // truncation kept this entry
			synced = max(synced, info.MinIndex)
		}
		w.segments = append(w.segments, segmentFile{SegmentInfo: info})
		if err := w.tail().load(w.dir, synced); err != nil {
			return err
		}
	}
	w.measure()
	return errors.Join(w.metaFile.syncHeaders(), fsync.Dir(w.dir), fsync.Dir(logDir))
}

// tail returns the unsealed segment, or nil if there are no segments.
func (w *WAL) tail() *segmentFile {
	if len(w.segments) == 0 {
		return nil
	}
	return &w.segments[len(w.segments)-1]
}

func (w *WAL) bounds() (first, last uint64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if t := w.tail(); t != nil && t.next() > w.segments[0].MinIndex {
		return w.segments[0].MinIndex, t.next() - 1
	}
	return 0, 0
}

// Size returns the bytes that have been written to the segment files. It does not block.
func (w *WAL) Size() int64 { return w.size.Load() }

func (w *WAL) measure() {
	var size int64
	for i := range w.segments {
		size += w.segments[i].end
	}
	w.size.Store(size)
}

// FirstIndex returns the index of the first entry, or 0 for an empty log.
func (w *WAL) FirstIndex() (uint64, error) {
	first, _ := w.bounds()
	return first, nil
}

// LastIndex returns the index of the last entry, or 0 for an empty log.
func (w *WAL) LastIndex() (uint64, error) {
	_, last := w.bounds()
	return last, nil
}

// LastTerm returns the term of the last entry, even if that entry is corrupt, or 0
// if the term is unknown.
func (w *WAL) LastTerm() uint64 {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	var l raft.Log
	_, last := w.bounds()
	if w.GetLog(last, &l) != nil && w.mark.index == last && last > 0 && w.mark.segment == w.tail().ID {
		return w.mark.term
	}
	return l.Term
}

// GetLog reads and verifies an entry.
func (w *WAL) GetLog(index uint64, l *raft.Log) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for i := range w.segments {
		if s := &w.segments[i]; index >= s.MinIndex && index < s.next() {
			return s.read(index, l)
		}
	}
	return raft.ErrLogNotFound
}

// StoreLog appends an entry.
func (w *WAL) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries, which must continue the log unless it is empty.
func (w *WAL) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	_, last := w.bounds()
	if err := checkConsecutive(last, logs); err != nil {
		return err
	}
	if err := w.restoreTable(); err != nil {
		return err
	}
	if t := w.tail(); t == nil || t.frozen || t.end >= int64(t.SizeLimit) || t.next() != logs[0].Index {
		if err := w.rotate(logs[0].Index); err != nil {
			return err
		}
	}
	t := w.tail()
	if err := t.erase(); err != nil {
		return err
	}
	refs, err := encodeBatch(&w.buf, t.SegmentInfo, t.end, logs)
	if err != nil {
		return err
	}
	data := w.buf.Bytes()
	if w.buf.Cap() > maxIdleBuffer {
		w.buf = bytes.Buffer{}
	}
	blocked, err := t.writeBatch(&w.writer, data)
	if err != nil {
		return err
	}
	t.end += int64(len(data))
	w.size.Add(int64(len(data)))
	w.mu.Lock()
	t.refs = append(t.refs, refs...)
	w.mu.Unlock()
	w.mark = watermark{t.ID, t.next() - 1, logs[len(logs)-1].Term}
	if blocked {
		w.markFile.write(w.mark)
	} else {
		w.markFile.writeSoon(w.mark)
	}
	return nil
}

func checkConsecutive(last uint64, logs []*raft.Log) error {
	for _, l := range logs {
		if l.Index == 0 || last > 0 && l.Index != last+1 {
			return fmt.Errorf("cannot append log entry %d after entry %d", l.Index, last)
		}
		last = l.Index
	}
	return nil
}

// rotate starts a new segment at index next and drops any entries from there on.
func (w *WAL) rotate(next uint64) error {
	var keep []segmentFile
	for i := range w.segments {
		s := &w.segments[i]
		if end := min(next, s.next()); end > s.MinIndex {
			sealed, err := s.sealed(end - 1)
			if err != nil {
				return err
			}
			keep = append(keep, sealed)
		}
	}
	tail, err := createSegment(w.dir, types.SegmentInfo{
		ID: w.nextID, BaseIndex: next, MinIndex: next, Codec: codec.ID(), SizeLimit: w.segmentSize, CreateTime: time.Now(),
	})
	if err != nil {
		return err
	}
	w.nextID++
	if err := w.commit(append(keep, tail)); err != nil {
		return errors.Join(err, tail.file.Close())
	}
	return nil
}

// DeleteRange removes the entries low to high, a prefix or a suffix of the log.
func (w *WAL) DeleteRange(low, high uint64) error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	if err := w.restoreTable(); err != nil {
		return err
	}
	switch first, last := w.bounds(); {
	case low > high || high < first || low > last:
		return nil
	case low <= first && high >= last:
		return w.commit(nil)
	case low <= first:
		keep := slices.DeleteFunc(slices.Clone(w.segments), func(s segmentFile) bool { return s.next() <= high+1 })
		keep[0].MinIndex = high + 1
		if err := w.commit(keep); err != nil {
			return err
		}
		_ = w.relocate() // it only saves space, and the next removal tries again
		return nil
	case high >= last:
		return w.rotate(low)
	}
	return fmt.Errorf("cannot remove entries %d to %d from the middle of the log", low, high)
}

// restoreTable undoes a failed commit, which may have reached the disk.
func (w *WAL) restoreTable() error {
	if !w.tableStale {
		return nil
	}
	return w.commit(w.segments)
}

// commit replaces the segment table and deletes the files that it does not list.
func (w *WAL) commit(segments []segmentFile) error {
	table := types.PersistentState{NextSegmentID: w.nextID}
	listed := make(map[string]bool, len(segments))
	for _, s := range segments {
		table.Segments = append(table.Segments, s.SegmentInfo)
		listed[segment.FileName(s.SegmentInfo)] = true
	}
	err := w.metaFile.update(func() error { return w.meta.CommitState(table) })
	if w.tableStale = err != nil; err != nil {
		return err
	}
	w.mu.Lock()
	old := w.segments
	w.segments = segments
	w.mu.Unlock()
	w.measure()
	for _, s := range old {
		if !listed[segment.FileName(s.SegmentInfo)] {
			_ = s.file.Close()
		}
	}
	// The next commit retries a deletion that fails.
	files, _ := os.ReadDir(w.dir)
	for _, f := range files {
		if filepath.Ext(f.Name()) == ".wal" && !listed[f.Name()] {
			_ = os.Remove(filepath.Join(w.dir, f.Name()))
		}
	}
	return nil
}

// Set durably stores a value.
func (w *WAL) Set(key, value []byte) error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	return w.metaFile.update(func() error { return w.meta.SetStable(key, value) })
}

// Get returns a stored value, or nil if there is none.
func (w *WAL) Get(key []byte) (value []byte, err error) {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	err = w.metaFile.view(func() (err error) {
		value, err = w.meta.GetStable(key)
		return err
	})
	return value, err
}

// SetUint64 durably stores a number.
func (w *WAL) SetUint64(key []byte, value uint64) error {
	return w.Set(key, le.AppendUint64(nil, value))
}

// GetUint64 returns a stored number, or 0 if there is none.
func (w *WAL) GetUint64(key []byte) (uint64, error) {
	b, err := w.Get(key)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: %s in %s is not a number", ErrCorrupt, key, w.metaFile.path)
	}
	return le.Uint64(b), nil
}

// Close closes the log.
func (w *WAL) Close() error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	err := errors.Join(w.meta.Close(), w.markFile.close())
	for _, s := range w.segments {
		if s.file != nil {
			err = errors.Join(err, s.file.Close())
		}
	}
	return err
}
