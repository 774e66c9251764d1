package volume

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A Diff compares two states of a volume. Changes to the access time alone, and moves of
// data between blobs, are not differences.
type Diff struct {
	From, To View

	live     View
	from, to horizon
	tooLong  *func(path string) error // a pointer keeps Diff comparable
}

// OnTooLong makes Paths pass each path that is too long to compare to fn, and skip its tree instead of failing.
func (d *Diff) OnTooLong(fn func(path string) error) { d.tooLong = &fn }

// Diff compares two snapshots, in either order. The ID 0 stands for v itself, which should
// then read one state, such as an fsm.Snapshot. It returns ESTALE if a snapshot is not readable.
func (v View) Diff(from, to SnapshotID) (*Diff, error) {
	side := func(id SnapshotID) (View, horizon, error) {
		if id == 0 {
			rec, _ := loadRecord(v.Reader)
			return v, horizon{afterSnapshots, rec.NextIno}, nil
		}
		s, err := v.At(id)
		return s.View, s.Info.horizon(), err
	}
	d := &Diff{live: v}
	var errFrom, errTo error
	d.From, d.from, errFrom = side(from)
	d.To, d.to, errTo = side(to)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return nil, err
	}
	return d, nil
}

// Err is like SnapshotView.Err, for both sides. Inodes and Paths call it themselves.
func (d *Diff) Err() error {
	for _, id := range [...]SnapshotID{d.from.id, d.to.id} {
		if _, ok := d.live.Snapshot(id); !ok && id != afterSnapshots {
			return cluster.ESTALE
		}
	}
	return nil
}

// A Change holds the attributes of a file on both sides of a Diff. From.Ino is 0 if the
// file was added, and To.Ino if it was removed.
type Change struct {
	From, To cluster.Attr
}

// compare calls fn if two inodes differ. An inode without a name counts as absent.
func (d *Diff) compare(from, to cluster.Ino, fn func(*Change) error) error {
	var c Change
	if a, _ := d.From.Inode(from); a.Nlink > 0 {
		c.From = a
	}
	if a, _ := d.To.Inode(to); a.Nlink > 0 {
		c.To = a
	}
	if c.From.Ino == c.To.Ino && c.From.Change == c.To.Change && c.From.Class == c.To.Class {
		return nil
	}
	if err := d.Err(); err != nil {
		return err
	}
	return fn(&c)
}

// rewritten yields, in order, the inodes from first on that exist on the older side and
// have another record or none on the newer one. It stops early if ctx ends.
func (d *Diff) rewritten(ctx context.Context, first cluster.Ino, yield func(cluster.Ino) bool) {
	older := horizon{min(d.from.id, d.to.id), min(d.from.nextIno, d.to.nextIno)}
	newer := max(d.from.id, d.to.id)
	ascendHistory(d.live.Reader, appendInodeKey(nil, first), appendInodeKey(nil, older.nextIno), func(key []byte, death SnapshotID, val []byte) bool {
		return ctx.Err() == nil && (death < older.id || death >= newer || !older.covers(key, val) || yield(keyIno(key)))
	})
}

// Inodes calls fn for each inode from first on that differs, in order of number, until fn
// fails. A change to entries, data or extended attributes changes their inode. It reads
// only old versions and new inodes, so unchanged files cost nothing.
func (d *Diff) Inodes(ctx context.Context, first cluster.Ino, fn func(*Change) error) (err error) {
	visit := func(ino cluster.Ino) bool {
		err = cmp.Or(ctx.Err(), d.compare(ino, ino, fn))
		return err == nil
	}
	if d.rewritten(ctx, first, visit); err != nil || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	newer, lower, upper := d.To, d.from.nextIno, d.to.nextIno
	if lower > upper {
		newer, lower, upper = d.From, upper, lower
	}
	newer.Ascend(appendInodeKey(nil, max(first, lower)), appendInodeKey(nil, upper), func(key, _ []byte) bool { return visit(keyIno(key)) })
	return cmp.Or(err, d.Err())
}

// The bounds of Diff.Paths.
const (
	maxDiffInodes = 4 << 20 // rewritten inodes in memory; later ones are all compared
	maxDiffPath   = 16 << 10
)

// Paths compares the file or tree from in From with to in To; 0 stands for an absent one.
// It calls fn for each relative path that differs, until fn fails. The top is ".", and a
// directory precedes its entries. A rename is a removal and an addition. Files do not
// record their names, so it reads every directory of the tree.
func (d *Diff) Paths(ctx context.Context, from, to cluster.Ino, fn func(path string, c *Change) error) error {
	_, err := d.PathsFrom(ctx, from, to, nil, fn)
	return err
}

// A DiffPosition leads from the top of a comparison to one path. It stays valid if Diff.To changes.
type DiffPosition []DiffStep

// A DiffStep names an entry of a directory.
type DiffStep struct {
	Cookie uint64
	Added  bool // only Diff.To has the name; such entries follow all others
}

// PathsFrom is Paths from a position on. If fn fails, it returns the position of that call.
func (d *Diff) PathsFrom(ctx context.Context, from, to cluster.Ino, start DiffPosition, fn func(path string, c *Change) error) (DiffPosition, error) {
	w := pathDiff{Diff: d, fn: fn}
	d.rewritten(ctx, 0, func(ino cluster.Ino) bool {
		w.inos = append(w.inos, ino)
		return len(w.inos) < maxDiffInodes
	})
	top := func(ino cluster.Ino) Dirent { return Dirent{Ino: ino, Type: cluster.TypeDirectory} }
	err := w.walk(ctx, ".", top(from), top(to), start)
	return w.position, cmp.Or(err, d.Err())
}

type pathDiff struct {
	*Diff
	inos     []cluster.Ino // from Diff.rewritten
	fn       func(string, *Change) error
	position DiffPosition // of the path that is being compared
}

// identical reports whether both sides are known to have the same inode and entries.
func (w *pathDiff) identical(from, to cluster.Ino) bool {
	i, rewritten := slices.BinarySearch(w.inos, from)
	return from == to && from < min(w.from.nextIno, w.to.nextIno) && !rewritten && i < maxDiffInodes
}

// walk compares a path and its entries. It omits what precedes start, which is relative to the path.
func (w *pathDiff) walk(ctx context.Context, at string, from, to Dirent, start DiffPosition) error {
	if len(at) > maxDiffPath {
		if w.tooLong != nil {
			return (*w.tooLong)(at)
		}
		return cluster.ENAMETOOLONG.Errorf("%s is longer than %d bytes: compare a subdirectory", bytename.Path(at).Brief(), maxDiffPath)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if w.identical(from.Ino, to.Ino) {
		return w.eachEntry(w.To, to, false, start, func(e Dirent, rest DiffPosition) error {
			return w.walk(ctx, path.Join(at, e.Name), e, e, rest)
		})
	}
	if len(start) == 0 {
		if err := w.compare(from.Ino, to.Ino, func(c *Change) error { return w.fn(at, c) }); err != nil {
			return err
		}
	}
	if err := w.eachEntry(w.From, from, false, start, func(e Dirent, rest DiffPosition) error {
		other, _ := w.To.Lookup(to.Ino, e.Name)
		return w.walk(ctx, path.Join(at, e.Name), e, other, rest)
	}); err != nil {
		return err
	}
	return w.eachEntry(w.To, to, true, start, func(e Dirent, rest DiffPosition) error {
		if _, visited := w.From.Lookup(from.Ino, e.Name); visited {
			return ctx.Err()
		}
		return w.walk(ctx, path.Join(at, e.Name), Dirent{}, e, rest)
	})
}

// eachEntry calls fn for the entries of dir from start on, if it is a directory, with no iterator open.
// fn gets the part of start that lies below the entry.
func (w *pathDiff) eachEntry(v View, dir Dirent, added bool, start DiffPosition, fn func(Dirent, DiffPosition) error) error {
	var first DiffStep
	if len(start) > 0 {
		first = start[0]
	}
	if dir.Type != cluster.TypeDirectory || first.Added && !added {
		return nil
	}
	var after uint64
	if first.Added == added {
		after = max(first.Cookie, 1) - 1
	}
	entries := treewalk.NewReader(v.ReadDir, dir.Ino, after)
	for e, ok := entries.Next(); ok; e, ok = entries.Next() {
		step := DiffStep{Cookie: e.Cookie, Added: added}
		var rest DiffPosition
		if len(start) > 0 && step == first {
			rest = start[1:]
		}
		w.position = append(w.position, step)
		if err := fn(e, rest); err != nil {
			return err
		}
		w.position = w.position[:len(w.position)-1]
	}
	return nil
}
