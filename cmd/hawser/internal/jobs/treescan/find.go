package treescan

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/glob"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// maxListing is the size of the names and paths at which a search reports them.
const maxListing = 256 << 10

// typeLetters are the letters of find(1).
var typeLetters = [...]string{
	cluster.TypeRegular: "f", cluster.TypeDirectory: "d", cluster.TypeSymlink: "l", cluster.TypeBlock: "b",
	cluster.TypeChar: "c", cluster.TypeFIFO: "p", cluster.TypeSocket: "s",
}

// A Filter selects files. A file must meet every condition that is set.
type Filter struct {
	Names            []string // patterns, of which one must match the last name
	Types            string   // letters from "fdlbcps"
	MinSize, MaxSize *uint64  // inclusive
	UID, GID         *uint32
	MaxDepth         *int // 0 is the root

	ModifiedAfter, ModifiedBefore time.Time
	AccessedAfter, AccessedBefore time.Time
}

// Check returns an error if the filter is invalid, or can match nothing by mistake.
func (f *Filter) Check() error {
	for _, pattern := range f.Names {
		if err := glob.Check(pattern); err != nil {
			return cluster.EINVAL.Errorf("%q is not a valid pattern for a name: %v", pattern, err)
		}
	}
	switch {
	case strings.Trim(f.Types, strings.Join(typeLetters[:], "")+",") != "":
		return cluster.EINVAL.Errorf("unknown type in %q: use the letters f, d, l, b, c, p and s", f.Types)
	case f.MaxDepth != nil && *f.MaxDepth < 0:
		return cluster.EINVAL.Errorf("the depth cannot be negative")
	case f.MinSize != nil && f.MaxSize != nil && *f.MinSize > *f.MaxSize:
		return cluster.EINVAL.Errorf("the minimum size exceeds the maximum")
	}
	return nil
}

func (f *Filter) needsAttrs() bool {
	return f.MinSize != nil || f.MaxSize != nil || f.UID != nil || f.GID != nil ||
		!f.ModifiedAfter.IsZero() || !f.ModifiedBefore.IsZero() || !f.AccessedAfter.IsZero() || !f.AccessedBefore.IsZero()
}

func (f *Filter) matchesAttrs(a *cluster.Attr) bool {
	return a.Ino != 0 && (f.MinSize == nil || a.Size >= *f.MinSize) && (f.MaxSize == nil || a.Size <= *f.MaxSize) &&
		(f.UID == nil || a.UID == *f.UID) && (f.GID == nil || a.GID == *f.GID) &&
		between(a.Mtime, f.ModifiedAfter, f.ModifiedBefore) && between(a.Atime, f.AccessedAfter, f.AccessedBefore)
}

func between(t cluster.Time, after, before time.Time) bool {
	return (after.IsZero() || timeOf(t).After(after)) && (before.IsZero() || timeOf(t).Before(before))
}

func timeOf(t cluster.Time) time.Time { return time.Unix(0, int64(t)).UTC() }

// Attrs describe a file that was found.
type Attrs struct {
	Type     string    `json:"type"` // a letter of find(1)
	Size     uint64    `json:"size"`
	UID      uint32    `json:"uid"`
	GID      uint32    `json:"gid"`
	Mode     uint32    `json:"mode"`
	Links    uint32    `json:"links"`
	Inode    uint64    `json:"inode"`
	Modified time.Time `json:"modified"`
	Accessed time.Time `json:"accessed"`
}

// A Listing holds matches in one directory. Names are bytes, and JSON is slow for many small values.
type Listing struct {
	Dir   []byte  `json:"dir"`             // below the root: empty, or "a/b/"
	Names []byte  `json:"names"`           // each followed by NUL; the root's is empty
	Attrs []Attrs `json:"attrs,omitempty"` // for each name, if they were requested
}

// All yields each name with its index.
func (l *Listing) All() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for i, rest := 0, l.Names; len(rest) > 0; i++ {
			var name []byte
			if name, rest, _ = bytes.Cut(rest, []byte{0}); !yield(i, name) {
				return
			}
		}
	}
}

// A Search lists the files of a tree that a filter selects, under each of their names.
type Search struct {
	Source Source
	Filter
	RootName string
	Attrs    bool
	Omit     map[cluster.Ino]bool // directories that never match
	Report   func([]Listing) error
}

// Run returns the number of matches.
func (s Search) Run(ctx context.Context, root cluster.Attr) (matches uint64, err error) {
	f := &finder{Search: s}
	for _, pattern := range s.Names {
		f.patterns = append(f.patterns, compile(pattern))
	}
	if s.Attrs || s.needsAttrs() {
		err = f.scanInodes(ctx, root)
	} else {
		err = f.scanNames(ctx, root)
	}
	return f.matches, err
}

// compile returns the test for a pattern. The usual one, with a single star, needs no glob.Match.
func compile(pattern string) func(name string) bool {
	prefix, suffix, star := strings.Cut(pattern, "*")
	if star && !strings.ContainsAny(prefix+suffix, `*?[\`) {
		return func(name string) bool {
			return strings.HasPrefix(name, prefix) && strings.HasSuffix(name[len(prefix):], suffix)
		}
	}
	return func(name string) bool { return glob.Match(pattern, name) }
}

// A finder is the state of a running Search.
type finder struct {
	Search
	patterns []func(name string) bool
	matches  uint64

	list []Listing      // not reported yet
	dir  *treewalk.Node // of the last in list
	size int            // of the names and paths in list
}

func (f *finder) matchesEntry(name string, t cluster.FileType) bool {
	if f.Types != "" && !strings.Contains(f.Types, typeLetters[t]) {
		return false
	}
	for _, matches := range f.patterns {
		if matches(name) {
			return true
		}
	}
	return len(f.patterns) == 0
}

func (f *finder) descends(n *treewalk.Node) bool { return f.MaxDepth == nil || n.Depth < *f.MaxDepth }

// scanInodes is the search that reads attributes.
func (f *finder) scanInodes(ctx context.Context, root cluster.Attr) error {
	return Scan{
		Source: f.Source, Attrs: true, Descend: f.descends,
		Want: func(n *treewalk.Node) bool {
			return f.matchesEntry(cmp.Or(n.Name, f.RootName), n.Type) && !f.Omit[n.Ino]
		},
		Batch: func(files []File, _ int) error {
			for i := range files {
				file := &files[i]
				if !f.matchesAttrs(&file.Attr) {
					continue
				}
				if l := f.add(file.Parent, file.Name); f.Attrs {
					l.Attrs = append(l.Attrs, attrsOf(&file.Attr))
				}
				if f.size >= maxListing {
					if err := f.report(); err != nil {
						return err
					}
				}
			}
			return f.report()
		},
	}.Run(ctx, root)
}

// scanNames is the search that reads only directories. It takes the matches straight from the
// database, and the walk sees only the subdirectories, so a file needs no Node.
func (f *finder) scanNames(ctx context.Context, root cluster.Attr) error {
	r := &run{Source: f.Source, Batch: func([]File, int) error { return f.report() }}
	failed := r.open()
	if failed != nil {
		return failed
	}
	defer func() { r.release() }()
	if f.matchesEntry(f.RootName, root.Type) {
		f.add(nil, "")
	}
	var dir *treewalk.Node // that the walk is reading
	full := func() bool { return r.visited >= batchSize || f.size >= maxListing }
	read := func(ino cluster.Ino, after uint64, fn func(*volume.Dirent) bool) (eof bool) {
		for more := true; more && !eof && failed == nil; {
			eof = r.view.ReadDir(ino, after, func(e *volume.Dirent) bool {
				if f.matchesEntry(e.Name, e.Type) && !f.Omit[e.Ino] {
					f.add(dir, e.Name)
				}
				r.visited++
				after, more = e.Cookie, e.Type != cluster.TypeDirectory || fn(e)
				return more && !full()
			})
			if full() {
				failed = cmp.Or(r.nextBatch(), ctx.Err())
			}
		}
		return eof
	}
	rules := treewalk.Rules{Leave: func(n *treewalk.Node) error {
		dir = n.Parent
		return failed
	}}
	err := treewalk.Walk(ctx, read, treewalk.Entry{Ino: root.Ino, Type: root.Type}, rules, func(n *treewalk.Node) error {
		if !f.descends(n) {
			return treewalk.ErrSkip
		}
		dir = n
		return failed
	})
	if err != nil {
		return err
	}
	return r.flush()
}

// add records a match, and returns its listing. The root has no dir and no name.
func (f *finder) add(dir *treewalk.Node, name string) *Listing {
	if len(f.list) == 0 || dir != f.dir {
		var l Listing
		if dir != nil && dir.Parent != nil {
			l.Dir = []byte(dir.Path() + "/")
		}
		f.list, f.dir, f.size = append(f.list, l), dir, f.size+len(l.Dir)
	}
	l := &f.list[len(f.list)-1]
	l.Names = append(append(l.Names, name...), 0)
	f.matches, f.size = f.matches+1, f.size+len(name)
	return l
}

func (f *finder) report() error {
	list := f.list
	if f.list, f.size = nil, 0; len(list) == 0 {
		return nil
	}
	return f.Report(list)
}

func attrsOf(a *cluster.Attr) Attrs {
	return Attrs{
		Type: typeLetters[a.Type], Size: a.Size, UID: a.UID, GID: a.GID, Mode: acl.VisibleMode(a), Links: a.Nlink, Inode: uint64(a.Ino),
		Modified: timeOf(a.Mtime), Accessed: timeOf(a.Atime),
	}
}
