// Package treescan reads the files of a large tree for `hawser du`, `hawser find` and purge rules.
//
// A scan walks the directories with treewalk, and collects their entries in batches. It loads the
// inodes of a batch in order of number, so that it steps through the database instead of looking
// each one up. Its memory depends on the depth of the tree, but not on the number of files.
//
// Each batch reads one state of the volume, past the record cache, and releases that state before
// the caller waits for anything. So a scan sees every file that stays in place, and may miss or
// repeat one that is moved meanwhile. It reads no directory that has left the tree, follows no symbolic
// links and stays within its volume: a junction is an empty directory.
package treescan

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// batchSize is how many entries a scan visits for one batch.
const batchSize = 16384

// A Source returns the current state of a volume, which is valid until release is called.
type Source func() (v volume.View, release func(), _ error)

// Of returns the source of a state machine.
func Of(m *fsm.Machine) Source {
	return func() (volume.View, func(), error) {
		s := m.Snapshot()
		if s == nil {
			return volume.View{}, nil, cluster.EAGAIN.Errorf("the volume is closing on this node")
		}
		return volume.View{Reader: s}, func() { _ = s.Close() }, nil // that fails only when repeated
	}
}

// An Event says why a File is in a batch.
type Event uint8

// The events.
const (
	Entered Event = iota
	Left          // everything below the directory precedes this
	Deleted       // only snapshots have the file; its Node is not a part of the tree
)

// A File is an entry that a scan has reached.
type File struct {
	*treewalk.Node
	Event Event
	Attr  cluster.Attr // if the scan loads attributes, and the event is not Left
	// Metadata is what quotas count besides Attr.Used, in bytes. It is loaded with Attr.
	Metadata uint64
}

// A Scan describes what to read. Only Source and Batch are required.
type Scan struct {
	Source Source
	// Want selects the entries for the batches, and Descend the directories to read.
	Want, Descend func(*treewalk.Node) bool
	// Attrs loads the attributes of files. Leaves adds Left events, and Deleted adds Deleted events.
	Attrs, Leaves, Deleted bool
	// After resumes a scan. It has, for some directories, the cookie after which to begin.
	After map[cluster.Ino]uint64
	// Inspect reads more about a batch from the batch's state. It must not block.
	Inspect func(v volume.View, files []File)
	// Batch receives the files in the order of the walk, and the number of entries that were visited
	// for them. The slice is valid during the call.
	Batch func(files []File, visited int) error
}

// Run scans the file or tree at root, until ctx ends or Batch fails.
func (s Scan) Run(ctx context.Context, root cluster.Attr) error {
	r := &run{Scan: s, root: root.Ino}
	if err := r.open(); err != nil {
		return err
	}
	defer func() { r.release() }()
	var rules treewalk.Rules
	if s.Leaves {
		rules.Leave = func(n *treewalk.Node) error { return r.add(n, Left, true) }
	}
	read := func(dir cluster.Ino, after uint64, fn func(*volume.Dirent) bool) bool {
		if !r.contains(dir) {
			return true
		}
		return r.view.ReadDir(dir, max(after, s.After[dir]), func(e *volume.Dirent) bool {
			if e.Type == cluster.TypeDirectory {
				r.inTree[e.Ino] = true
			}
			return fn(e)
		})
	}
	err := treewalk.Walk(ctx, read, treewalk.Entry{Ino: root.Ino, Type: root.Type}, rules, func(n *treewalk.Node) error {
		switch err := r.add(n, Entered, s.Want == nil || s.Want(n)); {
		case err != nil || !n.IsDir():
			return err
		case s.Descend != nil && !s.Descend(n):
			return treewalk.ErrSkip
		case s.Deleted:
			return r.addDeleted(ctx, n.Ino)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.flush()
}

type run struct {
	Scan
	root    cluster.Ino
	view    volume.View
	inTree  map[cluster.Ino]bool // for some directories, whether view has them in the tree
	release func()
	files   []File
	visited int
	deleted inoSet
	order   inoOrder
}

func (r *run) open() error {
	view, release, err := r.Source()
	if err == nil {
		r.view, r.release, r.inTree = view, release, map[cluster.Ino]bool{r.root: true, cluster.RootIno: r.root == cluster.RootIno}
	}
	return err
}

// contains reports whether a directory is in the tree now. The walk may have found it in an earlier state.
func (r *run) contains(dir cluster.Ino) bool {
	var unknown []cluster.Ino
	inside, known := r.inTree[dir]
	for ; !known && dir != 0; inside, known = r.inTree[dir] {
		unknown = append(unknown, dir)
		a, _ := r.view.Inode(dir)
		dir = a.Parent
	}
	for _, ino := range unknown {
		r.inTree[ino] = inside
	}
	return inside
}

func (r *run) add(n *treewalk.Node, e Event, wanted bool) error {
	if wanted {
		r.files = append(r.files, File{Node: n, Event: e})
	}
	if r.visited++; r.visited < batchSize {
		return nil
	}
	return r.nextBatch()
}

func (r *run) nextBatch() error {
	if err := r.flush(); err != nil {
		return err
	}
	return r.open()
}

// addDeleted adds the files that snapshots have in or below dir, and that have no name any more.
func (r *run) addDeleted(ctx context.Context, dir cluster.Ino) error {
	read := func(dir cluster.Ino, after uint64, fn func(*volume.Dirent) bool) bool {
		return r.view.ReadDeleted(dir, after, fn)
	}
	return treewalk.Walk(ctx, read, treewalk.Dir(dir), treewalk.Rules{}, func(n *treewalk.Node) error {
		switch {
		case n.Parent == nil:
			return nil
		case !r.deleted.add(n.Ino): // it had several names over time
			return treewalk.ErrSkip
		}
		return r.add(n, Deleted, n.Type == cluster.TypeRegular)
	})
}

// flush completes the batch, releases its state and hands it over.
func (r *run) flush() error {
	if r.Attrs {
		r.load()
	}
	if r.Inspect != nil {
		r.Inspect(r.view, r.files)
	}
	r.release()
	files, visited := r.files, r.visited
	r.files, r.visited, r.release = files[:0], 0, func() {}
	return r.Batch(files, visited)
}

// load reads the attributes, and drops the files that have vanished since their directory's page was read.
func (r *run) load() {
	r.order.sort(r.files, func(f *File) bool { return f.Event == Entered })
	r.view.InodesWithMetadata(r.order.inos, func(i int, a *cluster.Attr, metadata uint64) {
		f := &r.files[r.order.entries[i].index]
		f.Attr, f.Metadata = *a, metadata
	})
	kept := 0
	for i := range r.files {
		f := &r.files[i]
		if f.Event == Deleted {
			f.Attr, _ = r.view.LastInode(f.Ino)
		}
		if f.Event == Entered && f.Attr.Nlink == 0 && !f.IsDir() {
			continue
		}
		if kept != i {
			r.files[kept] = *f
		}
		kept++
	}
	r.files = r.files[:kept]
}

// An inoOrder lists some files of a batch by inode number.
type inoOrder struct {
	entries []indexedIno
	inos    []cluster.Ino
}

type indexedIno struct {
	ino   cluster.Ino
	index int // in the batch
}

func (o *inoOrder) sort(files []File, include func(*File) bool) {
	o.entries, o.inos = o.entries[:0], o.inos[:0]
	for i := range files {
		if include(&files[i]) {
			o.entries = append(o.entries, indexedIno{files[i].Ino, i})
		}
	}
	slices.SortFunc(o.entries, func(a, b indexedIno) int { return cmp.Compare(a.ino, b.ino) })
	for _, e := range o.entries {
		o.inos = append(o.inos, e.ino)
	}
}

// An inoSet is a bitmap of inode numbers. It never takes more than a few bits for each inode of the volume.
type inoSet map[cluster.Ino][8]uint64

// add reports whether ino is new.
func (s *inoSet) add(ino cluster.Ino) bool {
	if *s == nil {
		*s = inoSet{}
	}
	page, word, bit := (*s)[ino/512], ino/64%8, uint64(1)<<(ino%64)
	isNew := page[word]&bit == 0
	page[word] |= bit
	(*s)[ino/512] = page
	return isNew
}
