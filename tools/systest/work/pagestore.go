package main

import (
	"bytes"
	"errors"

	"golang.org/x/sys/unix"
)

const (
	diskPage      = 4096 // bytes
	pagesPerTable = 1024
	pagesPerSlab  = 16 << 10
)

// A pageStore holds the bytes of a slow disk. A page that equals the page stored before it shares that
// page's memory. Repetitive data therefore touches little new memory, which would take more CPU time than
// a server needs for the write. A stored page never changes.
type pageStore struct {
	tables []*[pagesPerTable]*[diskPage]byte // nil stands for zeros, at both levels
	latest *[diskPage]byte
	slab   []byte // unused memory
}

var zeroPage [diskPage]byte

func newPageStore(size int) (*pageStore, error) {
	const tableBytes = pagesPerTable * diskPage
	if size%tableBytes != 0 {
		return nil, errors.New("a disk's size must be a multiple of 4 MiB")
	}
	return &pageStore{tables: make([]*[pagesPerTable]*[diskPage]byte, size/tableBytes), latest: &zeroPage}, nil
}

func (s *pageStore) size() int { return len(s.tables) * pagesPerTable * diskPage }

// slot returns the table's entry for the page that contains offset.
func (s *pageStore) slot(offset int) **[diskPage]byte {
	page := offset / diskPage
	table := &s.tables[page/pagesPerTable]
	if *table == nil {
		*table = new([pagesPerTable]*[diskPage]byte)
	}
	return &(*table)[page%pagesPerTable]
}

func (s *pageStore) page(offset int) *[diskPage]byte {
	if page := *s.slot(offset); page != nil {
		return page
	}
	return &zeroPage
}

// read returns a range in pieces, which later writes do not change.
func (s *pageStore) read(offset, length int) (pieces [][]byte) {
	for end := offset + length; offset < end; {
		piece := s.page(offset)[offset%diskPage:]
		piece = piece[:min(len(piece), end-offset)]
		pieces = append(pieces, piece)
		offset += len(piece)
	}
	return pieces
}

func (s *pageStore) write(offset int, data []byte) {
	for len(data) > 0 {
		n := min(len(data), diskPage-offset%diskPage)
		content := data[:n]
		if n < diskPage {
			content = bytes.Clone(s.page(offset)[:])
			copy(content[offset%diskPage:], data[:n])
		}
		if !bytes.Equal(content, s.latest[:]) {
			s.latest = s.newPage()
			copy(s.latest[:], content)
		}
		*s.slot(offset) = s.latest
		offset += n
		data = data[n:]
	}
}

func (s *pageStore) newPage() *[diskPage]byte {
	if len(s.slab) == 0 {
		s.slab = make([]byte, pagesPerSlab*diskPage)
		_ = unix.Madvise(s.slab, unix.MADV_HUGEPAGE) // only saves CPU time
	}
	page := (*[diskPage]byte)(s.slab)
	s.slab = s.slab[diskPage:]
	return page
}
