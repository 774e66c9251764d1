// Package fileorder recognizes readers that take the files of a directory in order, and predicts their next files.
//
// A READ names only an inode, and a directory is stored in the order of its names' hashes. Recognizing an order
// therefore needs an Index, which costs a listing. A directory gets an index only after readers have waited for
// a share of its files, so cached data and occasional reads cause no listing.
//
// All results are hints. An index may be out of date, and the caller checks each file before it loads it.
package fileorder

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// maxDirs bounds the directories of a Table.
	maxDirs = 4096
	// A directory is listed after minWaits, and one more wait for every entriesPerWait of its entries. If its last
	// index has predicted nothing, entriesPerRetry applies instead. That keeps listings rare in a shuffled epoch
	// whose indexes do not all fit.
	minWaits        = 4
	entriesPerWait  = 128
	entriesPerRetry = 4
	// maxEarly is how many reads a directory remembers for its next index.
	maxEarly = 8
	// After this many reads without a wait or a load, a directory or the whole table ignores reads.
	dirAttention   = maxVisits * MaxAhead / 4
	tableAttention = 8 * dirAttention
)

// A Dir names a directory.
type Dir struct {
	Volume   cluster.VolumeID
	Snapshot uint64
	Ino      cluster.Ino
}

// A Read is a read of the start of a file.
type Read struct {
	Ino  cluster.Ino
	User uint32
	Size uint32 // the most bytes that loading a file like this would take
}

// A Plan says what to load ahead of a reader.
type Plan struct {
	Files  []Entry
	Change uint64 // the change attribute of the directory when it had those files
	ToEnd  bool   // readers have lately continued to the end of a file
}

// A Table tracks the directories in which readers have recently waited. The zero value is ready for concurrent use.
type Table struct {
	attention atomic.Int32 // the reads that remain of tableAttention

	mu      sync.Mutex
	dirs    map[Dir]*list.Element
	recent  list.List // of *directory, the most recently used first
	indexed int       // the files in all indexes
}

type directory struct {
	Dir
	tracker   *tracker // nil without an index
	early     []Read   // the latest reads without an index
	waits     int      // for files that are in no index, since the last listing
	entries   int      // as last reported to BeginListing
	listing   bool     // between BeginListing and EndListing
	fruitless bool     // the last listing has led to no plan yet
	attention int      // the reads that remain of dirAttention
	toEnd     int      // the reads for which Plan.ToEnd still holds
	meanSize  int64    // a moving average of Read.Size
}

// due reports whether the waits have paid for a listing.
func (d *directory) due() bool {
	perWait := entriesPerWait
	if d.fruitless {
		perWait = entriesPerRetry
	}
	return !d.listing && d.waits >= minWaits+d.entries/perWait
}

func (d *directory) remember(r Read) {
	if len(d.early) == maxEarly {
		d.early = slices.Delete(d.early, 0, 1)
	}
	d.early = append(d.early, r)
}

// Active reports whether Started and Finished need to be called. It takes no lock.
func (t *Table) Active() bool { return t.attention.Load() > 0 }

// find returns a directory's record, or nil. It counts as a use.
func (t *Table) find(dir Dir) *directory {
	e := t.dirs[dir]
	if e == nil {
		return nil
	}
	t.recent.MoveToFront(e)
	return e.Value.(*directory)
}

// findOrAdd is find, but creates a missing record.
func (t *Table) findOrAdd(dir Dir) *directory {
	if d := t.find(dir); d != nil {
		return d
	}
	if t.dirs == nil {
		t.dirs = map[Dir]*list.Element{}
	}
	if len(t.dirs) >= maxDirs {
		oldest := t.recent.Remove(t.recent.Back()).(*directory)
		t.dropIndex(oldest)
		delete(t.dirs, oldest.Dir)
	}
	d := &directory{Dir: dir}
	t.dirs[dir] = t.recent.PushFront(d)
	return d
}

func (t *Table) dropIndex(d *directory) {
	if d.tracker != nil {
		t.indexed -= len(d.tracker.entries)
		d.tracker = nil
	}
}

func (t *Table) attend(d *directory) {
	d.attention = dirAttention
	t.attention.Store(tableAttention)
}

// Started records a read before it is served. The plan keeps about window bytes ahead of the reader.
func (t *Table) Started(dir Dir, r Read, window int64) Plan {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attention.Add(-1)
	d := t.find(dir)
	if d == nil || d.attention == 0 {
		return Plan{}
	}
	d.attention--
	d.toEnd = max(d.toEnd-1, 0)
	d.meanSize += (int64(r.Size) - d.meanSize) / 4
	if d.tracker == nil {
		d.remember(r)
		return Plan{}
	}
	v := d.tracker.add(r)
	if v == nil {
		return Plan{}
	}
	files := d.tracker.next(v, int32(min(window/max(d.meanSize, 1), MaxAhead)))
	if len(files) > 0 {
		d.fruitless = false
	}
	return Plan{Files: files, Change: d.tracker.change, ToEnd: d.toEnd > 0}
}

// Finished records that a read other than the first has reached the end of a file.
func (t *Table) Finished(dir Dir) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.find(dir); d != nil {
		d.toEnd = MaxAhead
	}
}

// Loaded records that a file of a plan was not cached.
func (t *Table) Loaded(dir Dir) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.find(dir); d != nil {
		t.attend(d)
	}
}

// Waited records that a read has waited for its data. It reports whether the caller should try BeginListing.
func (t *Table) Waited(dir Dir, r Read) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.findOrAdd(dir)
	t.attend(d)
	if d.tracker != nil {
		if _, known := d.tracker.find(r.Ino); known {
			return false
		}
	}
	if len(d.early) == 0 { // Started did not know the directory yet
		d.remember(r)
	}
	d.waits++
	return d.due()
}

// BeginListing reports whether a directory with a number of entries is to be listed now.
// If so, the caller must call EndListing.
func (t *Table) BeginListing(dir Dir, entries int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.findOrAdd(dir)
	d.entries = entries
	if !d.due() {
		return false
	}
	d.listing = true
	return true
}

// EndListing stores the index of a directory, which is nil if the directory could not be listed.
// It drops the least recently used indexes until at most capacity files are indexed.
func (t *Table) EndListing(dir Dir, x *Index, capacity int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.findOrAdd(dir)
	d.listing, d.waits = false, 0
	if x == nil {
		return
	}
	t.dropIndex(d)
	d.tracker = newTracker(x)
	for _, r := range d.early {
		d.tracker.add(r)
	}
	d.early, d.fruitless = nil, true
	t.indexed += len(x.entries)
	for e := t.recent.Back(); e != nil && t.indexed > capacity; e = e.Prev() {
		t.dropIndex(e.Value.(*directory))
	}
}
