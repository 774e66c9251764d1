package shardset

import (
	"context"
	"io"
	"slices"
)

const (
	sortMemory    = 32 << 20
	entryOverhead = 96 // approximate bytes in memory, besides the strings
)

// A Sorter is an external merge sort that keeps about limit bytes of entries in memory.
type Sorter[E any] struct {
	spool       *Spool[E]
	compare     func(a, b E) int
	limit, used int
	pending     []E
	runs        []List[E]
}

// NewSorter returns a sorter that stores its runs in spool.
func NewSorter[E any](spool *Spool[E], compare func(a, b E) int) *Sorter[E] {
	return &Sorter[E]{spool: spool, compare: compare, limit: sortMemory}
}

// Add adds an entry whose strings have textBytes in all.
func (s *Sorter[E]) Add(e E, textBytes int) error {
	s.pending = append(s.pending, e)
	s.used += textBytes + entryOverhead
	if s.used >= s.limit {
		return s.spill()
	}
	return nil
}

func (s *Sorter[E]) spill() error {
	slices.SortFunc(s.pending, s.compare)
	for _, e := range s.pending {
		if err := s.spool.Add(e); err != nil {
			return err
		}
	}
	run, err := s.spool.Finish()
	s.runs, s.pending, s.used = append(s.runs, run), s.pending[:0], 0
	return err
}

// Merge calls visit for each entry in order, until ctx ends. visit may add to the spool.
func (s *Sorter[E]) Merge(ctx context.Context, visit func(E) error) error {
	if err := s.spill(); err != nil {
		return err
	}
	s.pending = nil
	type cursor struct {
		head E
		next func() (E, error)
	}
	var cursors []*cursor // by descending head
	advance := func(c *cursor) (err error) {
		if c.head, err = c.next(); err == io.EOF {
			return nil
		}
		i, _ := slices.BinarySearchFunc(cursors, c, func(a, b *cursor) int { return s.compare(b.head, a.head) })
		cursors = slices.Insert(cursors, i, c)
		return err
	}
	for _, run := range s.runs {
		if err := advance(&cursor{next: run.Reader()}); err != nil {
			return err
		}
	}
	for len(cursors) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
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
