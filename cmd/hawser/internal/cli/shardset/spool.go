package shardset

import (
	"bufio"
	"encoding/gob"
	"fmt"
	"io"
	"os"
)

// A Spool stores lists of entries, one after another, in an unlinked temporary file.
type Spool[E any] struct {
	file  *os.File
	buf   *bufio.Writer
	enc   *gob.Encoder
	start int64 // of the unfinished list
}

// A List is a finished part of a spool. It can be read once, concurrently with others.
type List[E any] struct{ data *io.SectionReader }

// NewSpool creates an empty spool.
func NewSpool[E any]() (*Spool[E], error) {
	f, err := os.CreateTemp("", "hawser-pack-")
	if err != nil {
		return nil, spoolError(err)
	}
	_ = os.Remove(f.Name()) // a failure only leaves a temporary file
	buf := bufio.NewWriterSize(f, 64<<10)
	return &Spool[E]{file: f, buf: buf, enc: gob.NewEncoder(buf)}, nil
}

// Close frees the file.
func (s *Spool[E]) Close() { _ = s.file.Close() }

// Add appends an entry to the unfinished list.
func (s *Spool[E]) Add(e E) error { return spoolError(s.enc.Encode(e)) }

// Finish returns the entries added since the last call.
func (s *Spool[E]) Finish() (List[E], error) {
	if err := s.buf.Flush(); err != nil {
		return List[E]{}, spoolError(err)
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	l := List[E]{io.NewSectionReader(s.file, s.start, end-s.start)}
	s.start, s.enc = end, gob.NewEncoder(s.buf)
	return l, spoolError(err)
}

// Reader returns a function that yields each entry, and then io.EOF.
func (l List[E]) Reader() func() (E, error) {
	dec := gob.NewDecoder(l.data)
	return func() (e E, err error) {
		err = dec.Decode(&e)
		return e, spoolError(err)
	}
}

func spoolError(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return fmt.Errorf("temporary file list (set TMPDIR to move it): %w", err)
}
