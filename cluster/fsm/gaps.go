package fsm

import (
	"bytes"
	"slices"
	"sort"

	"github.com/hawserfs/hawser/cluster/fsm/internal/rangetree"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Pebble keeps a tombstone for a deleted key until a compaction removes it, and a scan
// steps over the tombstones one by one. A job that scans a deleted range in each of its
// commands would therefore take quadratic time, and a command cannot count tombstones
// toward its bound, because each replica has different ones. Instead, the engine remembers
// the ranges in which a scan found only tombstones, and later scans jump over them. This
// changes what a scan costs, never what it returns.

const maxGaps = 256

// minGapSteps is how many iterator steps make a range worth remembering. Tests lower it.
var minGapSteps = 32

// A gap is a range [lower, upper) without a committed key. Its slices are never modified.
type gap struct {
	lower, upper []byte
	used         uint64 // gapSet.clock at its last use
}

// A gapSet holds disjoint gaps in key order, and evicts the least recently used one.
type gapSet struct {
	list  []gap
	clock uint64
}

// search returns the index of the first gap that ends after key.
func (s *gapSet) search(key []byte) int {
	return sort.Search(len(s.list), func(i int) bool { return bytes.Compare(s.list[i].upper, key) > 0 })
}

// add records a gap and merges it with those that it overlaps or touches.
func (s *gapSet) add(lower, upper []byte) {
	// A commit writes the engine's own keys below the Core's without the overlay.
	if len(lower) == 0 || lower[0] < firstCorePrefix || bytes.Compare(lower, upper) >= 0 {
		return
	}
	first := sort.Search(len(s.list), func(i int) bool { return bytes.Compare(s.list[i].upper, lower) >= 0 })
	end := first
	for ; end < len(s.list) && bytes.Compare(s.list[end].lower, upper) <= 0; end++ {
		g := &s.list[end]
		if bytes.Compare(g.lower, lower) < 0 {
			lower = g.lower
		}
		if bytes.Compare(g.upper, upper) > 0 {
			upper = g.upper
		}
	}
	s.clock++
	s.list = slices.Replace(s.list, first, end, gap{bytes.Clone(lower), bytes.Clone(upper), s.clock})
	s.evict()
}

func (s *gapSet) evict() {
	if len(s.list) <= maxGaps {
		return
	}
	oldest := 0
	for i := range s.list {
		if s.list[i].used < s.list[oldest].used {
			oldest = i
		}
	}
	s.list = slices.Delete(s.list, oldest, oldest+1)
}

// fill takes a key that is being committed out of the gap that contains it.
func (s *gapSet) fill(key []byte) {
	i := s.search(key)
	if i == len(s.list) || bytes.Compare(s.list[i].lower, key) > 0 {
		return
	}
	g, next := s.list[i], append(bytes.Clone(key), 0)
	// The part before the key counts as unused. Otherwise, a series of ascending keys
	// would evict every other gap.
	parts := []gap{{g.lower, next[:len(key)], 0}, {next, g.upper, g.used}}
	parts = slices.DeleteFunc(parts, func(p gap) bool { return bytes.Compare(p.lower, p.upper) >= 0 })
	s.list = slices.Replace(s.list, i, i+1, parts...)
	s.evict()
}

// A cursor iterates over the committed keys of a range, one segment between two gaps at a time.
type cursor struct {
	it     dbIterator
	tx     *Tx
	upper  []byte // of the whole range; nil if it has no bound
	end    []byte // of the current segment
	resume []byte // where the next segment begins; nil if this is the last one
	from   []byte // where the iterator's last move began
	steps  int    // the iterator's step count after its last move
	kind   scanKind
	cost   scanCost // of the iterator's moves in this scan

	// The tree of a resident range replaces the iterator.
	resident bool
	tree     rangetree.Tree
	record   *rangetree.Record // at the cursor's position
}

func (c *cursor) key() []byte {
	if c.resident {
		return c.record.Key
	}
	return c.it.Key()
}

func (c *cursor) value() []byte {
	if c.resident {
		return c.record.Value
	}
	value, err := c.it.ValueAndErr()
	if err != nil {
		panic(fatalError{err})
	}
	return value
}

// seekInTree is seek for a resident range.
func (c *cursor) seekInTree(from []byte) bool {
	c.tx.touched++
	mutation.ReadRecords(1)
	c.record = nil
	c.tree.Ascend(c.kind.query(from, c.upper), func(r *rangetree.Record) bool {
		c.record = r
		return false
	})
	return c.record != nil
}

// seek moves to the first key at or after from, and reports whether there is one.
func (c *cursor) seek(from []byte) bool {
	if c.resident {
		return c.seekInTree(from)
	}
	gaps := &c.tx.gaps
	for c.upper == nil || bytes.Compare(from, c.upper) < 0 {
		c.end, c.resume = c.upper, nil
		if i := gaps.search(from); i < len(gaps.list) && (c.upper == nil || bytes.Compare(gaps.list[i].lower, c.upper) < 0) {
			g := &gaps.list[i]
			if bytes.Compare(g.lower, from) <= 0 {
				gaps.clock++
				from, g.used = g.upper, gaps.clock
				continue
			}
			c.end, c.resume = g.lower, g.lower
		}
		c.it.SetBounds(from, c.end)
		c.from = append(c.from[:0], from...)
		if valid := c.moved(c.it.First()); valid || c.resume == nil {
			return valid
		}
		from = c.resume
	}
	return false
}

// next moves to the following key, and reports whether there is one.
func (c *cursor) next() bool {
	c.from = append(append(c.from[:0], c.key()...), 0)
	if c.resident {
		return c.seekInTree(c.from)
	}
	return c.moved(c.it.Next()) || c.resume != nil && c.seek(c.resume)
}

// moved accounts for a move of the iterator, and records a gap if the move took many steps.
func (c *cursor) moved(valid bool) bool {
	if !valid && c.it.Error() != nil {
		panic(fatalError{c.it.Error()})
	}
	total := c.it.steps()
	steps := total - c.steps
	c.steps = total
	c.tx.touched += uint64(max(steps, 1))
	mutation.ReadRecords(steps)
	c.cost.steps += max(steps, 1)
	if valid {
		c.cost.records++
	}
	switch {
	case steps < minGapSteps:
	case valid:
		c.tx.gaps.add(c.from, c.it.Key())
	default:
		c.tx.gaps.add(c.from, c.end)
	}
	return valid
}
