package webdataset

import (
	"io"
	"slices"
)

const (
	sortMemory    = 32 << 20
	entryOverhead = 96 // approximate bytes in memory, besides the path
)

// A sorter is an external merge sort that keeps about limit bytes of entries in memory.
type sorter struct {
	spool       *spool
	limit, used int
	pending     []entry
	runs        []list
}

func (s *sorter) add(e entry) error {
	s.pending = append(s.pending, e)
	if s.used += len(e.Key) + len(e.Ext) + entryOverhead; s.used >= s.limit {
		return s.spill()
	}
	return nil
}

func (s *sorter) spill() error {
	slices.SortFunc(s.pending, compareEntries)
	for _, e := range s.pending {
		if err := s.spool.add(e); err != nil {
			return err
		}
	}
	run, err := s.spool.finish()
	s.runs, s.pending, s.used = append(s.runs, run), s.pending[:0], 0
	return err
}

// merge calls visit for each entry in order. visit may add to the spool.
func (s *sorter) merge(visit func(entry) error) error {
	if err := s.spill(); err != nil {
		return err
	}
	s.pending = nil
	type cursor struct {
		head entry
		next func() (entry, error)
	}
	var cursors []*cursor // by descending head
	advance := func(c *cursor) (err error) {
		if c.head, err = c.next(); err == io.EOF {
			return nil
		}
		i, _ := slices.BinarySearchFunc(cursors, c, func(a, b *cursor) int { return compareEntries(b.head, a.head) })
		cursors = slices.Insert(cursors, i, c)
		return err
	}
	for _, run := range s.runs {
		if err := advance(&cursor{next: run.reader()}); err != nil {
			return err
		}
	}
	for len(cursors) > 0 {
		c := cursors[len(cursors)-1]
		cursors = cursors[:len(cursors)-1]
		if err := visit(c.head); err != nil {
			return err
		}
		if err := advance(c); err != nil {
			return err
		}
	}
	return nil
}
