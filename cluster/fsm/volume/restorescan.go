package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// StepRestore takes one bounded step of a restore, if it is unfinished. The bound includes the
// records that it skips, because they are newer or older than the snapshot.
type StepRestore struct {
	ID uint64
}

// Kind returns KindStepRestore.
func (StepRestore) Kind() fsm.Kind { return KindStepRestore }

// AppendTo appends the command's encoding to dst.
func (c StepRestore) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, c.ID) }

func (c *StepRestore) decode(d *codec.Dec) { c.ID = d.Uvarint() }

func applyStepRestore(tx *fsm.Tx, _ *fsm.Envelope, c *StepRestore, dst []byte) ([]byte, cluster.Errno) {
	return dst, advanceRestore(tx, c.ID, &restoreScan{Reader: tx})
}

// The bounds of one StepRestore, in records. They must not change: logs replay with them.
const (
	restoreScanUnit     = 32   // per unit of work
	restoreEntryWindow  = 16   // searched for the next entry
	restoreExtentWindow = 2048 // searched for the next extents
)

// A restoreScan reads the live state for a StepRestore. It counts the records that scans
// visit, and limits their ranges. A nil one, for old logs, does neither.
type restoreScan struct {
	fsm.Reader
	visited int
}

// Ascend implements fsm.Reader.
func (s *restoreScan) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	s.Reader.Ascend(lower, upper, func(key, val []byte) bool {
		s.visited++
		return fn(key, val)
	})
}

func (s *restoreScan) work() int {
	if s == nil {
		return 0
	}
	return s.visited / restoreScanUnit
}

// nthKeys calls fn with the keys of the nth live record and the nth old version in
// [lower, upper), where they exist.
func (s *restoreScan) nthKeys(lower, upper []byte, n int, fn func(key []byte)) {
	left := n
	visit := func(key, _ []byte) bool {
		if left--; left == 0 {
			fn(key)
		}
		return left > 0
	}
	s.Ascend(lower, upper, visit)
	left = n
	ascendHistory(s, lower, upper, func(key []byte, _ SnapshotID, val []byte) bool { return visit(key, val) })
}

// entryWindow returns the last cookie to search for the entry that follows after.
func (s *restoreScan) entryWindow(dir cluster.Ino, after uint64) uint64 {
	last := uint64(lastCookie)
	if s != nil && after < last {
		s.nthKeys(appendDirentBound(nil, dir, after+1), appendDirentBound(nil, dir, last+1), restoreEntryWindow, func(key []byte) {
			if _, cookie, ok := parseDirentKey(key); ok {
				last = min(last, cookie)
			}
		})
	}
	return last
}

// extentWindow returns how far to search [off, end) of a file. A search for extents looks
// one blob ahead in any case, so a shorter window would only repeat work.
func (s *restoreScan) extentWindow(f fileMap, off, end uint64) uint64 {
	if s != nil && end-off > cluster.MaxBlob {
		s.nthKeys(appendExtentBound(nil, f, off+1), appendExtentBound(nil, f, end), restoreExtentWindow, func(key []byte) {
			if _, at, ok := parseExtentKey(key); ok {
				end = min(end, max(at, off+cluster.MaxBlob))
			}
		})
	}
	return end
}
