package treescan

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// maxGroups bounds the groups of a Survey, because clients can invent any number of owners.
const maxGroups = 100_000

// Usage is what some files take. A file with several names counts once.
type Usage struct {
	Files   uint64 `json:"files"`         // including directories
	Logical uint64 `json:"logical_bytes"` // the sizes of regular files, including holes
	Bytes   uint64 `json:"bytes"`         // data, reservations and large metadata, as quotas count them
	// Stored is the disk space that the local data in Bytes needs under the files' classes.
	Stored uint64 `json:"stored_bytes"`
	Cold   uint64 `json:"cold_bytes"` // the part of Bytes that is only in object storage
	// Snapshots counts one copy of the overwritten and deleted data that only snapshots hold.
	Snapshots uint64 `json:"snapshot_bytes"`
}

// Add adds o to u.
func (u *Usage) Add(o *Usage) {
	u.Files += o.Files
	u.Logical += min(o.Logical, ^u.Logical) // a few sparse files can overflow it
	u.Bytes += o.Bytes
	u.Stored += o.Stored
	u.Cold += o.Cold
	u.Snapshots += o.Snapshots
}

// A Row is the usage of a directory or of a group of files.
type Row struct {
	Name string // the directory's path below the root, or the result of Survey.Group
	Usage
}

// A Survey adds up the usage of a tree.
type Survey struct {
	Source Source
	// Depth is down to which level the subdirectories get rows, each after those below it.
	Depth int
	// Group, if set, names the row of a file. Those rows come last, the largest first.
	Group func(*cluster.Attr) string
	// Top, unless it is 0, keeps only that many of the largest rows.
	Top int
	// Omit has directories that do not count themselves. They still get their rows.
	Omit map[cluster.Ino]bool
	// Each, if set, receives every file with the usage that it adds.
	Each func(*File, *Usage)
	// Report receives the next rows, if any, and the number of files so far. They are valid during the call.
	Report func(rows []Row, files uint64) error
}

// Run returns the usage of the whole file or tree at root.
func (s Survey) Run(ctx context.Context, root cluster.Attr) (Usage, error) {
	view, release, err := s.Source()
	if err != nil {
		return Usage{}, err
	}
	t := &tally{Survey: s, open: make([]Usage, 1), groups: map[string]*Usage{}, hasOld: view.NextWithOldData(0) != 0}
	t.hasCold = slices.ContainsFunc(view.RemoteUsage(), func(u volume.RemoteUsage) bool { return u.Offloaded+u.Imported > 0 })
	release()
	scan := Scan{Source: s.Source, Attrs: true, Leaves: s.Depth > 0, Deleted: t.hasOld, Inspect: t.measure, Batch: t.count}
	if err := scan.Run(ctx, root); err != nil {
		return Usage{}, err
	}
	for _, name := range slices.Sorted(maps.Keys(t.groups)) {
		t.rows = append(t.rows, Row{name, *t.groups[name]})
	}
	t.rows = Rank(t.rows, t.Top)
	return t.open[0], s.Report(t.rows, t.files)
}

// A tally is the state of a running Survey.
type tally struct {
	Survey
	hasOld, hasCold bool // without them, no extent needs to be read

	usage  []Usage // of each file in the batch
	order  inoOrder
	linked inoSet
	files  uint64
	open   []Usage // of the root, and of each unfinished directory that gets a row
	groups map[string]*Usage
	rows   []Row
}

// measure sets the usage of each file in a batch.
func (t *tally) measure(v volume.View, files []File) {
	t.usage = append(t.usage[:0], make([]Usage, len(files))...)
	for i := range files {
		f, u := &files[i], &t.usage[i]
		if f.Event != Entered || t.Omit[f.Ino] || f.Attr.Nlink > 1 && !f.IsDir() && !t.linked.add(f.Ino) {
			continue
		}
		u.Files, u.Bytes = 1, f.Attr.Used+f.Metadata
		if f.Type != cluster.TypeRegular {
			continue
		}
		u.Logical = f.Attr.Size
		if t.hasCold && f.Attr.Used > 0 {
			u.Cold = coldBytes(v, &f.Attr)
		}
		u.Stored = volume.Footprint(f.Attr.Class, f.Attr.Used-u.Cold)
	}
	if !t.hasOld {
		return
	}
	t.order.sort(files, func(f *File) bool { return f.Type == cluster.TypeRegular })
	var next cluster.Ino // with old data
	for _, e := range t.order.entries {
		if next < e.ino {
			if next = v.NextWithOldData(e.ino); next == 0 {
				return
			}
		}
		if u := &t.usage[e.index]; next == e.ino && (u.Files == 1 || files[e.index].Event == Deleted) {
			u.Snapshots = v.OldBytes(e.ino)
		}
	}
}

func coldBytes(v volume.View, a *cluster.Attr) (n uint64) {
	var b volume.Blob
	v.Extents(a.Ino, 0, a.Size, func(e *volume.Extent) bool {
		if e.Blob != b.ID {
			b, _ = v.Blob(e.Blob)
		}
		if b.Remote != 0 {
			n += uint64(e.Len)
		}
		return true
	})
	return n
}

// count adds a measured batch to its rows, and reports those that are final.
func (t *tally) count(files []File, _ int) error {
	for i := range files {
		f, u := &files[i], &t.usage[i]
		if f.Event != Deleted && f.IsDir() && f.Depth > 0 && f.Depth <= t.Depth {
			if f.Event == Left {
				u, t.open = &t.open[f.Depth], t.open[:f.Depth]
				t.rows = append(t.rows, Row{f.Path(), *u})
				t.open[f.Depth-1].Add(u)
				continue
			}
			t.open = append(t.open, Usage{})
		}
		t.open[len(t.open)-1].Add(u)
		if t.Each != nil {
			t.Each(f, u)
		}
		if t.files += u.Files; t.Group != nil && *u != (Usage{}) {
			t.groupOf(&f.Attr).Add(u)
		}
	}
	if t.Top > 0 {
		t.rows = Rank(t.rows, t.Top)
		return t.Report(nil, t.files)
	}
	rows := t.rows
	t.rows = rows[:0]
	return t.Report(rows, t.files)
}

func (t *tally) groupOf(a *cluster.Attr) *Usage {
	name := t.Group(a)
	if t.groups[name] == nil && len(t.groups) >= maxGroups {
		name = "other"
	}
	if t.groups[name] == nil {
		t.groups[name] = new(Usage)
	}
	return t.groups[name]
}

// Rank orders rows by the data that they keep, and returns the first top of them, or all for 0.
func Rank(rows []Row, top int) []Row {
	slices.SortStableFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.Bytes+b.Snapshots, a.Bytes+a.Snapshots), cmp.Compare(b.Files, a.Files))
	})
	if top > 0 {
		return rows[:min(top, len(rows))]
	}
	return rows
}
