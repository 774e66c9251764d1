package vfs

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/internal/fileorder"
)

// This file reads ahead across the files of a directory. It follows READs and not opens: NFSv3 and the holder
// of a delegation send no OPEN, and a client that has a file in its own cache sends no READ.
// It only fills the cache, so a file does not count as used before a client reads it.
//
// Read-ahead across files starts after about eight uncached files, or after 1% of a large directory. It stays
// within the directory, and loads only files that the user may read. The files ahead of one reader are limited to
// about a sixteenth of cache.data, or 64 MiB if that is less. A reader that stops early wastes up to 32 loads.
//
// A node keeps the order of up to two million files, in about 30 bytes each. It learns a file's directory from
// lookups and listings, so after a failover, read-ahead resumes once a client repeats those.

const (
	// maxSibling is the size of the largest file that is loaded before it is opened, in bytes.
	maxSibling = cluster.MaxBlob
	// maxSiblingTasks bounds the goroutines of a volume that list a directory or start loads.
	maxSiblingTasks = 32
	// A node indexes one file for every cachePerIndexed bytes of its cache, up to maxIndexed files.
	cachePerIndexed = 1 << 10
	maxIndexed      = 1 << 21
	// inoGroup is how many consecutive inodes share a slot of parentHints.groups.
	inoGroup = 64
)

// parentHints remembers where clients have found files. Its answers can be missing or wrong.
type parentHints struct {
	files *activity.Parents
	// groups answers after a client has listed more files than the first table holds. Files
	// that were created together are usually in one directory.
	groups *activity.Parents
}

// newParentHints returns hints that share a table of files, unless that is nil.
func newParentHints(files *activity.Parents) parentHints {
	if files == nil {
		files = new(activity.Parents)
	}
	return parentHints{files: files, groups: new(activity.Parents)}
}

func (h parentHints) set(v VolumeID, ino, dir Ino) {
	h.files.Set(optrace.File{Volume: v, Ino: ino}, dir)
	h.groups.Set(optrace.File{Volume: v, Ino: ino / inoGroup}, dir)
}

// dirOf returns the directory of a file. Its Ino is 0 if the directory is unknown.
func (h parentHints) dirOf(f File) fileorder.Dir {
	ino := h.files.Get(optrace.File{Volume: f.Volume, Ino: f.Ino})
	if ino == 0 {
		ino = h.groups.Get(optrace.File{Volume: f.Volume, Ino: f.Ino / inoGroup})
	}
	return fileorder.Dir{Volume: f.Volume, Snapshot: uint64(f.Snapshot), Ino: ino}
}

// siblingState is what the volumes of a node share for reading ahead across files.
type siblingState struct {
	parents parentHints
	order   fileorder.Table
	listing budget // the entries of the directories that are being indexed
}

func startOf(r *Request, f File, size uint64) fileorder.Read {
	return fileorder.Read{Ino: f.Ino, User: r.cred.UID, Size: uint32(min(size, maxSibling))}
}

// noteSibling records a read of [off, end) of a file of size bytes. If its user reads the file's
// directory in order, it starts to load the next files.
func (pf *prefetcher) noteSibling(r *Request, f File, off, end, size uint64) {
	order := &pf.siblings.order
	finishes := end == size && size > smallFile && size <= maxSibling
	if (off > 0 && !finishes) || !order.Active() {
		return
	}
	dir := pf.siblings.parents.dirOf(f)
	if off > 0 {
		order.Finished(dir)
		return
	}
	plan := order.Started(dir, startOf(r, f, size), pf.largeWindow())
	if len(plan.Files) == 0 {
		return
	}
	reader := siblingReader{cred: r.cred, head: end}
	reader.cred.GIDs = slices.Clone(r.cred.GIDs) // the request's memory is used again
	if plan.ToEnd {
		reader.head = maxSibling
	}
	pf.inDirectory(dir, func(view volume.View, a *Attr) { pf.loadSiblings(reader, view, dir, a, plan) })
}

// noteSiblingWait records that a read of the start of a file has waited, and has the file's directory indexed if that is due.
func (pf *prefetcher) noteSiblingWait(r *Request, f File, size uint64) {
	dir := pf.siblings.parents.dirOf(f)
	if dir.Ino == 0 || size > maxSibling {
		return
	}
	if pf.siblings.order.Waited(dir, startOf(r, f, size)) {
		pf.inDirectory(dir, func(view volume.View, a *Attr) { pf.indexDirectory(view, dir, a) })
	}
}

// inDirectory calls task in the background with a directory's attributes, unless the directory is gone or the metadata is busy.
func (pf *prefetcher) inDirectory(dir fileorder.Dir, task func(volume.View, *Attr)) {
	if pf.cfg.MetadataLoads.Saturated() {
		return
	}
	if !pf.siblingTasks.take(1, maxSiblingTasks) {
		return
	}
	pf.tasks.Go(func() {
		defer pf.siblingTasks.give(1)
		// Reading a damaged record panics. That fails a client's request, and must not end the process here.
		defer func() {
			if cause := recover(); cause != nil {
				pf.cfg.Logger.Warn("failed to read ahead in a directory; run hawser check", "volume", pf.Name, "inode", dir.Ino, "err", cause)
			}
		}()
		view, err := pf.replica.viewOf(File{Snapshot: SnapshotID(dir.Snapshot)})
		if err != nil {
			return
		}
		if a, ok := view.Inode(dir.Ino); ok && a.Type == cluster.TypeDirectory {
			task(view, &a)
		}
	})
}

// indexDirectory lists a directory with the attributes a, if that is due and its index fits.
func (pf *prefetcher) indexDirectory(view volume.View, dir fileorder.Dir, a *Attr) {
	count := int64(view.EntryCount(dir.Ino))
	if !pf.siblings.order.BeginListing(dir, int(count)) {
		return
	}
	capacity := min(pf.cache.Limit()/cachePerIndexed, maxIndexed)
	var index *fileorder.Index
	defer func() { pf.siblings.order.EndListing(dir, index, int(capacity)) }()
	if !pf.siblings.listing.take(count, capacity) {
		return
	}
	defer pf.siblings.listing.give(count)
	entries, names := make([]fileorder.Entry, 0, count), make([]string, 0, count)
	view.ReadDir(dir.Ino, 0, func(e *volume.Dirent) bool {
		if e.Type == cluster.TypeRegular {
			entries = append(entries, fileorder.Entry{Ino: e.Ino, Cookie: e.Cookie})
			names = append(names, e.Name)
		}
		return len(entries) < int(count) && pf.base.Err() == nil
	})
	index = fileorder.NewIndex(a.Change, entries, names)
}

// A siblingReader is a user who reads a directory in order.
type siblingReader struct {
	cred Cred
	head uint64 // how many bytes of each file the user is expected to read
}

// loadSiblings starts to load those files of a plan that are still in their directory, and that the reader may read.
func (pf *prefetcher) loadSiblings(reader siblingReader, view volume.View, dir fileorder.Dir, dirAttr *Attr, plan fileorder.Plan) {
	if !volume.Allowed(dirAttr, &reader.cred, volume.MayRead|volume.MayExec) {
		return
	}
	left := pf.largeWindow()
	for _, e := range plan.Files {
		if dirAttr.Change != plan.Change && !hasEntry(view, dir.Ino, e) {
			continue
		}
		a, ok := view.Inode(e.Ino)
		if !ok || a.Size > maxSibling || !volume.Allowed(&a, &reader.cred, volume.MayRead) {
			continue
		}
		missing, b := pf.missingOfSibling(pf.file(&a).At(SnapshotID(dir.Snapshot)), &a, reader.head)
		if len(missing) == 0 {
			continue
		}
		left -= int64(a.Size)
		hasRoom := pf.hasSpareMemory(&missing[0]) && pf.cache.CanGuess(uint64(e.Ino))
		if left < 0 || !hasRoom || pf.base.Err() != nil {
			return
		}
		pf.siblings.order.Loaded(dir)
		pf.load(ioqueue.Client(reader.cred.UID), missing, b)
	}
}

// missingOfSibling returns what a read of the first head bytes of a file would load, and how.
func (pf *prefetcher) missingOfSibling(f File, a *Attr, head uint64) ([]segment, breadth) {
	missing := pf.missing(f, 0, a.Size)
	switch w := pf.windowFor(a, missing); {
	case w.bytes == 0:
		return nil, exact
	case w.small(a.Size):
		return missing, packed
	case w.remote || head >= a.Size:
		return missing, exact
	}
	return pf.missing(f, 0, head), exact
}

func hasEntry(view volume.View, dir Ino, want fileorder.Entry) (found bool) {
	view.ReadDir(dir, want.Cookie-1, func(e *volume.Dirent) bool {
		found = e.Ino == want.Ino
		return false
	})
	return found
}
