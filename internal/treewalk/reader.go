package treewalk

import (
	"iter"

	"github.com/hawserfs/hawser/cluster"
)

// pageSize is how many entries are read at a time.
const pageSize = 256

// An Entry is a name in a directory. It has the fields of volume.Dirent.
type Entry = struct {
	Cookie uint64
	Ino    cluster.Ino
	Gen    uint32
	Type   cluster.FileType
	Name   string
}

// A ReadDir passes the entries of a directory whose cookies follow after to fn, in cookie
// order, until fn returns false. It reports whether it has reached the directory's end, and
// is called again if not. volume.View.ReadDir is one.
type ReadDir[E ~Entry] func(dir cluster.Ino, after uint64, fn func(*E) bool) (eof bool)

// A Reader returns the entries of one directory in cookie order.
type Reader[E ~Entry] struct {
	read  ReadDir[E]
	dir   cluster.Ino
	after uint64 // the cookie of the last entry that Next has returned
	page  []E    // the entries that follow it
	eof   bool   // none follows the page
}

// NewReader returns a reader that resumes after a cookie, or begins at the first entry if that
// is 0. Directory 0, like one that does not exist, has no entries.
func NewReader[E ~Entry](read ReadDir[E], dir cluster.Ino, after uint64) *Reader[E] {
	return &Reader[E]{read: read, dir: dir, after: after, eof: dir == 0}
}

// Next returns the next entry, or false at the end.
func (r *Reader[E]) Next() (e E, ok bool) {
	if len(r.page) == 0 && !r.eof {
		r.eof = r.read(r.dir, r.after, func(e *E) bool {
			r.page = append(r.page, *e)
			return len(r.page) < pageSize
		})
	}
	if len(r.page) == 0 {
		return e, false
	}
	e, r.page = r.page[0], r.page[1:]
	r.after = Entry(e).Cookie
	return e, true
}

// Entries yields the entries of one directory, as a Reader returns them.
func Entries[E ~Entry](read ReadDir[E], dir cluster.Ino) iter.Seq[E] {
	return func(yield func(E) bool) {
		r := NewReader(read, dir, 0)
		for e, ok := r.Next(); ok && yield(e); {
			e, ok = r.Next()
		}
	}
}
