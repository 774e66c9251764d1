package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// scanPage is how many inodes are read at a time. No database iterator stays
// open during a transfer.
const scanPage = 256

var errPageFull = errors.New("the page is full")

// A scanner finds the records that differ between two states of a volume.
type scanner struct {
	from, to volume.View
	diff     *volume.Diff // nil: from is empty
	check    func() error // confirms that all earlier reads were valid
	excerpt  *excerpt     // nil: all of the volume; otherwise diff is nil

	wholeClasses bool // an inode's record has all of its class
	everyInode   bool // unchanged inodes have their record too
}

// A difference is a record with its inode on both sides. A chunk has no pieces yet, and
// may turn out to be unchanged.
type difference struct {
	record
	inode  *volume.Change
	retry  bool            // the previous backup lacks this chunk
	buffer *bufpool.Buffer // holds the data of the pieces
}

func (d *difference) weight() int {
	if d.Kind == volume.UpdateData {
		return blockSize + int(chunkLen(d.inode.To.Size, d.Pos))
	}
	return d.record.weight()
}

func chunkLen(size, pos uint64) uint32 { return uint32(min(size-min(size, pos), chunkSize)) }

// scanSnapshots compares two snapshots. If from is 0, everything differs.
func scanSnapshots(v volume.View, from, to volume.SnapshotID) (*scanner, error) {
	if from == 0 {
		s, err := v.At(to)
		return &scanner{from: s.View, to: s.View, check: s.Err}, err
	}
	d, err := v.Diff(from, to)
	if err != nil {
		return nil, err
	}
	return &scanner{from: d.From, to: d.To, diff: d, check: d.Err}, nil
}

// differences yields the differences after a position, in key order. The caller must call
// check before it relies on an unfinished stream.
func (s *scanner) differences(ctx context.Context, after position) iter.Seq2[*difference, error] {
	return func(yield func(*difference, error) bool) {
		for first, more := after.Ino, true; more; {
			page, err := s.inodes(ctx, first)
			if err = cmp.Or(err, ctx.Err(), s.check()); err != nil {
				yield(nil, err)
				return
			}
			for _, c := range page {
				ino := max(c.From.Ino, c.To.Ino)
				if !s.parts(&c, ino, after, func(u volume.Update) bool {
					u.Ino = ino
					return u.Compare(after.UpdateKey) <= 0 || yield(&difference{Update: u, inode: &c}, nil)
				}) {
					return
				}
				first = ino + 1
			}
			more = len(page) > 0
		}
	}
}

func (s *scanner) inodes(ctx context.Context, first cluster.Ino) (page []volume.Change, err error) {
	if s.excerpt != nil {
		return s.excerpt.page(s.to, first), nil
	}
	if s.everyInode {
		return pairInodes(linkedInodes(s.from, first), linkedInodes(s.to, first)), nil
	}
	add := func(c *volume.Change) error {
		if page = append(page, *c); len(page) == scanPage {
			return errPageFull
		}
		return nil
	}
	if s.diff == nil {
		s.to.InodesFrom(first, func(a cluster.Attr) bool { return a.Nlink == 0 || add(&volume.Change{To: a}) == nil })
	} else if err = s.diff.Inodes(ctx, first, add); errors.Is(err, errPageFull) {
		err = nil
	}
	return page, err
}

// linkedInodes returns a page of the inodes that have a name, from first on.
func linkedInodes(v volume.View, first cluster.Ino) (page []cluster.Attr) {
	v.InodesFrom(first, func(a cluster.Attr) bool {
		if a.Nlink > 0 {
			page = append(page, a)
		}
		return len(page) < scanPage
	})
	return page
}

// pairInodes matches two pages by inode number. It stops at the end of a full page, because what follows that is unknown.
func pairInodes(from, to []cluster.Attr) (page []volume.Change) {
	limit := cluster.Ino(math.MaxUint64)
	for _, side := range [][]cluster.Attr{from, to} {
		if len(side) == scanPage {
			limit = min(limit, side[scanPage-1].Ino)
		}
	}
	first := func(side []cluster.Attr) cluster.Ino {
		if len(side) == 0 {
			return math.MaxUint64
		}
		return side[0].Ino
	}
	for len(from)+len(to) > 0 {
		ino := min(first(from), first(to))
		if ino > limit {
			break
		}
		var c volume.Change
		if first(from) == ino {
			c.From, from = from[0], from[1:]
		}
		if first(to) == ino {
			c.To, to = to[0], to[1:]
		}
		page = append(page, c)
	}
	return page
}

// tally updates the shares of the previous backup for an inode's record.
func (s *scanner) tally(contents *Contents, c *volume.Change) {
	if !s.everyInode { // otherwise the previous backup has no shares
		contents.subtract(shareOf(s.from, &c.From))
	}
	contents.add(shareOf(s.to, &c.To))
}

// parts emits one inode's differences. A side that lacks it has inode 0, which has no parts.
func (s *scanner) parts(c *volume.Change, ino cluster.Ino, after position, emit func(volume.Update) bool) bool {
	if !emit(s.inodeUpdate(c.To)) {
		return false
	}
	if s.everyInode && c.From.Ino == c.To.Ino && c.From.Change == c.To.Change {
		return true
	}
	if !s.xattrs(c, emit) {
		return false
	}
	start := func(kind volume.UpdateKind) uint64 {
		if ino == after.Ino && kind == after.Kind {
			return after.Pos
		}
		return 0
	}
	switch cmp.Or(c.To.Type, c.From.Type) {
	case cluster.TypeDirectory:
		return s.entries(c, start(volume.UpdateEntry), emit)
	case cluster.TypeRegular:
		return s.chunks(c, start(volume.UpdateData), emit)
	}
	return true
}

func (s *scanner) inodeUpdate(a cluster.Attr) (u volume.Update) {
	u.Kind, u.Remove = volume.UpdateInode, a.Ino == 0
	if a.Type == cluster.TypeSymlink {
		u.Value, _ = s.to.Readlink(a.Ino) // check reports a deleted snapshot
	}
	a.Ino, a.Used, a.Change, a.Seal, a.Kept = 0, 0, 0, 0, cluster.Kept{}
	if !s.wholeClasses {
		a.Class = cluster.Class{Consistency: a.Class.Consistency, ReadAhead: a.Class.ReadAhead, OldVersions: a.Class.OldVersions}
	}
	u.Attr = a
	return u
}

func (s *scanner) xattrs(c *volume.Change, emit func(volume.Update) bool) bool {
	names, _ := s.to.Xattrs(c.To.Ino)
	if c.From.Ino != 0 {
		old, _ := s.from.Xattrs(c.From.Ino)
		names = append(names, old...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		old, oldErr := s.from.Xattr(c.From.Ino, name)
		value, err := s.to.Xattr(c.To.Ino, name)
		if oldErr == nil && err == nil && bytes.Equal(old, value) {
			continue
		}
		if !emit(volume.Update{Kind: volume.UpdateXattr, Xattr: name, Remove: err != nil, Value: string(value)}) {
			return false
		}
	}
	return true
}

// nextEntry returns the next entry, or one with the highest cookie at the end.
func nextEntry(r *treewalk.Reader[volume.Dirent]) volume.Dirent {
	if e, ok := r.Next(); ok {
		return e
	}
	return volume.Dirent{Cookie: math.MaxUint64}
}

func (s *scanner) entries(c *volume.Change, cookie uint64, emit func(volume.Update) bool) bool {
	if e, isAbove := s.excerpt.onlyEntry(c.To.Ino); isAbove {
		return emit(volume.Update{Kind: volume.UpdateEntry, Pos: e.Cookie, Value: e.Name, Child: e.Ino})
	}
	from, to := treewalk.NewReader(s.from.ReadDir, c.From.Ino, cookie), treewalk.NewReader(s.to.ReadDir, c.To.Ino, cookie)
	for old, e := nextEntry(from), nextEntry(to); ; {
		if cookie = min(old.Cookie, e.Cookie); cookie == math.MaxUint64 {
			return true
		}
		u := volume.Update{Kind: volume.UpdateEntry, Pos: cookie, Remove: e.Cookie != cookie, Value: e.Name, Child: e.Ino}
		if old != e && !emit(u) {
			return false
		}
		if old.Cookie == cookie {
			old = nextEntry(from)
		}
		if e.Cookie == cookie {
			e = nextEntry(to)
		}
	}
}

// chunks emits the chunks that have data on either side.
func (s *scanner) chunks(c *volume.Change, pos uint64, emit func(volume.Update) bool) bool {
	from, to := nextData(s.from, &c.From, pos), nextData(s.to, &c.To, pos)
	for min(from, to) != math.MaxUint64 {
		pos = min(from, to) / chunkSize * chunkSize
		if !emit(volume.Update{Kind: volume.UpdateData, Pos: pos}) {
			return false
		}
		from, to = nextData(s.from, &c.From, max(from, pos+chunkSize)), nextData(s.to, &c.To, max(to, pos+chunkSize))
	}
	return true
}

// nextData returns the first offset from off on that is not in a hole, or the highest number.
func nextData(v volume.View, a *cluster.Attr, off uint64) uint64 {
	next := uint64(math.MaxUint64)
	if off < a.Size {
		v.Extents(a.Ino, off, a.Size, func(e *volume.Extent) bool {
			next = e.Off
			return false
		})
	}
	return next
}
