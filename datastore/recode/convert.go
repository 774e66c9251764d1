package recode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A Conversion changes the storage settings of the class of a directory tree, and rewrites its
// blobs to match.
type Conversion struct {
	Dir    cluster.Ino
	Copies uint8
	Code   cluster.Code
	Disk   cluster.DiskClass
	Unit   cluster.StripeUnit
	Begun  cluster.Time // blobs queued after this are encoded later, when they are cold

	MinCopies uint8             // of the new class
	ReadAhead cluster.ReadAhead // of the new class

	Remote       cluster.RemoteID // of the new class; 0 brings offloaded blobs back
	RemoteAfter  uint32           // of the new class
	CopyImported bool             // also copy imported blobs into the cluster
	Parallel     int              // replaces Config.Parallel unless 0
	File         bool             // Dir is a regular file
}

// An Entry is a name in a directory.
type Entry struct {
	Ino    cluster.Ino
	Type   cluster.FileType
	Cookie uint64
}

// A Tree gives access to the volume's files.
type Tree interface {
	// Entries returns up to n entries of a directory that follow a cookie, in cookie order.
	Entries(dir cluster.Ino, after uint64, n int) []Entry
	// Class returns the class of a file or directory, and whether it exists.
	Class(ino cluster.Ino) (cluster.Class, bool)
	SetClass(ctx context.Context, ino cluster.Ino, class cluster.Class) error
	// Blobs returns up to n blobs that a file refers to, starting at off, and the offset at
	// which to continue.
	Blobs(ino cluster.Ino, off uint64, n int) (ids []cluster.BlobID, next uint64)
	// Listed returns a blob's entry in the encoding queue, if it has one.
	Listed(b cluster.BlobID) (Listed, bool)
}

// Progress describes the progress of a conversion.
type Progress struct {
	Pass          uint32 // passes started
	Walked, Files uint64 // files visited in this pass, and files in total
	Blobs, Bytes  uint64 // converted
	Kept          uint64 // blobs that this pass left unchanged because another file needs their form
	Errors        uint64
}

// A Converter executes a Conversion. It skips files and blobs that are already converted, so a
// new leader needs no saved state and simply starts again.
type Converter struct {
	r    *Recoder
	c    Conversion
	tree Tree
	// going is called for each file, and stops the conversion by returning an error.
	going    func() error
	excluded func(Entry) bool

	pass                                        atomic.Uint32
	walked, files, blobs, bytes, kept, failures atomic.Uint64

	mu      sync.Mutex
	seen    map[cluster.BlobID]struct{} // blobs visited in this pass
	failure atomic.Pointer[error]       // the last error of the current pass
}

// Convert returns a converter that shares r's configuration and rate limit. going, if not nil,
// is called periodically, and its error ends the pass.
func (r *Recoder) Convert(c Conversion, tree Tree, going func() error) *Converter {
	if going == nil {
		going = func() error { return nil }
	}
	return &Converter{r: r, c: c, tree: tree, going: going, excluded: func(Entry) bool { return false }}
}

// Exclude makes the following passes leave alone each file, and each directory with all its
// contents, for which excluded returns true. CopyImported still copies their imported data.
// Exclude must not be called during a pass.
func (x *Converter) Exclude(excluded func(Entry) bool) { x.excluded = excluded }

// Progress returns the current progress. It may be called during a pass.
func (x *Converter) Progress() Progress {
	return Progress{x.pass.Load(), x.walked.Load(), x.files.Load(), x.blobs.Load(), x.bytes.Load(), x.kept.Load(), x.failures.Load()}
}

const (
	// convertPage is how many entries, or blobs of a file, are looked up at a time.
	convertPage = 256
	// maxSeen bounds the blobs that a pass remembers. A forgotten blob is examined again for the
	// next file that refers to it.
	maxSeen = 1 << 16
)

// Pass walks the tree twice. It first sets the class of every inode and then converts the blobs,
// so that a shared blob is not held back by a file that is about to get the class too. done
// reports that no class had to change and no blob failed. Files that are moved into the tree
// during a pass are left to the next one.
//
// Errors come from ctx, going or a command. A blob that cannot be converted is counted, and does
// not stop the pass.
func (x *Converter) Pass(ctx context.Context) (done bool, err error) {
	x.pass.Add(1)
	x.walked.Store(0)
	x.kept.Store(0)
	x.failure.Store(nil)
	x.seen = map[cluster.BlobID]struct{}{}
	files, changed, before := uint64(0), 0, x.failures.Load()
	err = x.walk(ctx, func(e Entry, excluded bool) error {
		if e.Type == cluster.TypeRegular {
			files++
		}
		if excluded {
			return nil
		}
		c, err := x.setClass(ctx, e)
		if c {
			changed++
		}
		return err
	})
	x.files.Store(files)
	if err != nil {
		return false, err
	}
	g, blobs := errgroup.Group{}, make(chan struct{}, cmp.Or(x.c.Parallel, x.r.cfg.Parallel))
	g.SetLimit(cap(blobs))
	err = x.walk(ctx, func(e Entry, excluded bool) error {
		if e.Type != cluster.TypeRegular {
			return ctx.Err()
		}
		g.Go(func() error {
			err := x.file(ctx, e.Ino, excluded, blobs)
			x.walked.Add(1)
			return err
		})
		return ctx.Err()
	})
	err = errors.Join(err, g.Wait())
	return err == nil && changed == 0 && x.failures.Load() == before, err
}

// walk calls fn for the directory and for each file and directory below it. It leaves
// out the excluded ones, unless their imported data is to be copied.
func (x *Converter) walk(ctx context.Context, fn func(e Entry, excluded bool) error) error {
	root := treewalk.Dir(x.c.Dir)
	if x.c.File {
		root.Type = cluster.TypeRegular
	}
	above := []bool{false} // by depth, whether the current directory above that depth is excluded
	return treewalk.Walk(ctx, x.readDir, root, treewalk.Rules{Reread: true}, func(n *treewalk.Node) error {
		if n.Type != cluster.TypeRegular && !n.IsDir() {
			return nil
		}
		if n.Depth > 0 {
			if err := x.going(); err != nil {
				return err
			}
		}
		e := Entry{Ino: n.Ino, Type: n.Type, Cookie: n.Cookie}
		excluded := above[n.Depth] || x.excluded(e)
		if excluded && !x.c.CopyImported {
			return treewalk.ErrSkip
		}
		above = append(above[:n.Depth+1], excluded)
		return fn(e, excluded)
	})
}

// readDir is the treewalk.ReadDir of the tree.
func (x *Converter) readDir(dir cluster.Ino, after uint64, fn func(*treewalk.Entry) bool) (eof bool) {
	page := x.tree.Entries(dir, after, convertPage)
	for _, e := range page {
		if !fn(&treewalk.Entry{Cookie: e.Cookie, Ino: e.Ino, Type: e.Type}) {
			break
		}
	}
	return len(page) == 0
}

// setClass gives a file or directory the new class, keeping its consistency mode, and reports
// whether that was a change.
func (x *Converter) setClass(ctx context.Context, e Entry) (bool, error) {
	old, ok := x.tree.Class(e.Ino)
	c := old
	c.Copies, c.MinCopies, c.Code, c.Disk, c.Unit, c.ReadAhead = x.c.Copies, x.c.MinCopies, x.c.Code, x.c.Disk, x.c.Unit, x.c.ReadAhead
	c.Remote, c.RemoteAfter = x.c.Remote, x.c.RemoteAfter
	if !ok || c == old {
		return false, nil
	}
	err := x.tree.SetClass(ctx, e.Ino, c)
	if errors.Is(err, cluster.ESTALE) {
		return false, nil // removed meanwhile
	}
	return err == nil, err
}

// file converts the blobs of a file. slots bounds the conversions in flight across all files.
// For an excluded file, it only copies the imported blobs.
func (x *Converter) file(ctx context.Context, ino cluster.Ino, excluded bool, slots chan struct{}) error {
	cold := !excluded && x.c.Remote != 0 && x.r.cfg.Tier.Cold(ino)
	if x.c.Unit != cluster.NoUnit && !cold && !excluded {
		x.stripe(ctx, ino) // first, because the blobs that it writes need no conversion
		if err := x.going(); err != nil {
			return err
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for off := uint64(0); ; {
		ids, next := x.tree.Blobs(ino, off, convertPage)
		if len(ids) == 0 {
			return ctx.Err()
		}
		off = next
		for _, b := range ids {
			if excluded && !x.imported(b) || !x.first(b) {
				continue
			}
			if err := x.going(); err != nil {
				return err
			}
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
			wg.Go(func() {
				defer func() { <-slots }()
				x.blob(ctx, b, cold)
			})
		}
	}
}

// stripe moves a file's stripe units to their replica sets.
func (x *Converter) stripe(ctx context.Context, ino cluster.Ino) {
	blobs, bytes, kept, err := x.r.cfg.Stripe(ctx, ino, x.going)
	x.blobs.Add(blobs)
	x.bytes.Add(bytes)
	x.kept.Add(kept)
	if err != nil && ctx.Err() == nil && x.going() == nil {
		x.fail(fmt.Errorf("restripe inode %d: %w", ino, err))
	}
}

func (x *Converter) imported(b cluster.BlobID) bool {
	f, _ := x.r.cfg.Volume.Form(b)
	return f.Imported
}

// first reports whether this is the pass's first visit to a blob.
func (x *Converter) first(b cluster.BlobID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, met := x.seen[b]; met {
		return false
	}
	if len(x.seen) >= maxSeen {
		clear(x.seen)
	}
	x.seen[b] = struct{}{}
	return true
}

// blob converts one blob. cold means that its file belongs in the remote.
func (x *Converter) blob(ctx context.Context, b cluster.BlobID, cold bool) {
	f, ok := x.r.cfg.Volume.Form(b)
	if !ok {
		return // freed meanwhile
	}
	if x.tier(ctx, b, &f, cold) {
		return
	}
	disk, pinned := x.c.Disk, f.Disk != x.c.Disk && f.pinned()
	if pinned {
		disk = f.Disk
		x.kept.Add(1)
	}
	code, copies := FormOf(cluster.Class{Copies: x.c.Copies, Code: x.c.Code}, f.Len)
	right := f.is(code, copies) && f.Disk == disk
	if right && !f.Queued {
		return
	}
	if f.Queued {
		l, listed := x.tree.Listed(b)
		switch {
		case !listed:
		case f.Disk == disk && l.Code == code && l.Since > x.c.Begun:
			return // written after the conversion began; it is encoded when it is cold
		case code.IsZero() && right && f.wanted(l.Code):
			return // another file's class has that code
		}
	}
	if !f.is(code, copies) && f.weaker(code, copies) {
		if !pinned {
			x.kept.Add(1)
		}
		if f.Disk == disk {
			return
		}
		code, copies = f.Code, f.Copies // change only the disk class
	}
	n, err := x.r.RecodeTo(ctx, b, code, copies, disk)
	x.count(b, n, err)
}

func (x *Converter) fail(err error) {
	x.failures.Add(1)
	x.failure.Store(&err)
}

// Failure returns why a blob could not be converted in the latest pass, or nil.
func (x *Converter) Failure() error {
	if err := x.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// count records the outcome of moving n bytes of a blob.
func (x *Converter) count(b cluster.BlobID, n uint64, err error) {
	switch {
	case err != nil:
		x.fail(fmt.Errorf("convert blob %v: %w", b, err))
	case n > 0:
		x.blobs.Add(1)
		x.bytes.Add(n)
	}
}

// String formats the progress for logs.
func (p Progress) String() string {
	return fmt.Sprintf("pass %d: %d of %d files; %d blobs, %d bytes converted; %d kept; %d errors", p.Pass, p.Walked, p.Files, p.Blobs, p.Bytes, p.Kept, p.Errors)
}
