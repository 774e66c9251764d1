package webdataset

import (
	"bufio"
	"encoding/gob"
	"fmt"
	"io"
	"os"
)

// A spool stores lists of entries, one after another, in an unlinked temporary file.
type spool struct {
	file  *os.File
	buf   *bufio.Writer
	enc   *gob.Encoder
	start int64 // of the unfinished list
}

// A list is a finished part of a spool. It can be read once, concurrently with others.
type list struct{ data *io.SectionReader }

func newSpool() (*spool, error) {
	f, err := os.CreateTemp("", "hawser-pack-")
	if err != nil {
		return nil, spoolError(err)
	}
	_ = os.Remove(f.Name()) // a failure only leaves a temporary file
	buf := bufio.NewWriterSize(f, 64<<10)
	return &spool{file: f, buf: buf, enc: gob.NewEncoder(buf)}, nil
}

func (s *spool) close() { _ = s.file.Close() }

func (s *spool) add(e entry) error { return spoolError(s.enc.Encode(e)) }

// finish returns the entries added since the last call.
func (s *spool) finish() (list, error) {
	if err := s.buf.Flush(); err != nil {
		return list{}, spoolError(err)
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	l := list{io.NewSectionReader(s.file, s.start, end-s.start)}
	s.start, s.enc = end, gob.NewEncoder(s.buf)
	return l, spoolError(err)
}

// reader returns a function that yields each entry, and then io.EOF.
func (l list) reader() func() (entry, error) {
	dec := gob.NewDecoder(l.data)
	return func() (e entry, err error) {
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
