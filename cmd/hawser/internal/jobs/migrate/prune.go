package migrate

import (
	"context"
	"hash/maphash"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A listing remembers the names in a directory of the source, in 8 bytes each. A collision of two
// digests keeps a copy that could have been deleted, until a pass of another process.
type listing struct {
	digests    []uint64
	hasContent bool // see isContent; set only for the root
}

var listingSeed = maphash.MakeSeed()

func (d *directory) notePresent(e *source.Entry) {
	if !d.Delete && !d.foreign && !d.isOpening() {
		return
	}
	l := &d.present
	l.digests = append(l.digests, maphash.String(listingSeed, string(e.Name)))
	if d.parent == nil && !l.hasContent {
		l.hasContent = !e.Mount && d.isContent(string(e.Name), e.Type)
	}
}

// isOpening reports whether the directory or one above it is getting wider permissions.
func (d *directory) isOpening() bool {
	return d.opens || d.parent != nil && d.parent.isOpening()
}

// keepClosed reports an entry that the source has deleted. The directories above the entry keep new users out.
func (d *directory) keepClosed(ctx context.Context, e volume.Dirent) error {
	for dir := d; dir != nil; dir = dir.parent {
		dir.holdsStale.Store(true)
	}
	return d.record(ctx, path.Join(d.name, e.Name), Totals{}, errWouldExpose)
}

// has needs sorted digests.
func (l *listing) has(name string) bool {
	_, found := slices.BinarySearch(l.digests, maphash.String(listingSeed, name))
	return found
}

// A backlog is what the walk has left in a directory for the sweep, which follows once all
// deletions are known. The directory keeps its present attributes until then.
type backlog struct {
	unlisted    []string      // names that the source's listing lacks
	replaced    []source.Name // directories whose names belong to other files in the source
	below       []*directory  // that have a backlog
	hasDeferred bool          // the walk has deferred a subdirectory
	finishes    bool          // the walk has done all else, so the sweep sets the attributes
}

func (b *backlog) isEmpty() bool {
	return len(b.unlisted)+len(b.replaced)+len(b.below) == 0 && !b.hasDeferred
}

// prune removes abandoned partial copies. If the pass deletes, it adds the entries that the source
// lacks to the backlog. A foreign directory becomes the migration's own unless a stray copy remains
// in it. The directory must have been listed completely.
func (d *directory) prune(ctx context.Context) error {
	v, partial := d.Volume.View(), deleter{directory: d}
	slices.Sort(d.present.digests)
	strays := d.scope != wholeTree || d.subtree.Outstanding() > 0 || d.backlog.hasDeferred
	exposes := !d.Delete && d.isOpening()
	isUnlisted := func(e volume.Dirent) bool { return !d.present.has(e.Name) && d.covers(e) && !d.spares(d.name, e) }
	for e := range treewalk.Entries(v.ReadDir, d.ino) {
		if !d.Delete && e.Type == cluster.TypeDirectory && e.Name == asideName(e.Ino) {
			if err := d.record(ctx, path.Join(d.name, e.Name), Totals{}, errLeftAside); err != nil {
				return err
			}
		}
		switch {
		case isPartial(v, e):
			if err := partial.add(ctx, victim{Dirent: e, dir: d.ino, path: path.Join(d.name, e.Name), partial: true}); err != nil {
				return err
			}
		case d.Delete && isUnlisted(e):
			d.backlog.unlisted = append(d.backlog.unlisted, e.Name)
		case exposes && isUnlisted(e) && d.looksOwned(e):
			strays = true
			if err := d.keepClosed(ctx, e); err != nil {
				return err
			}
		case d.foreign && (!d.present.has(e.Name) || d.spares(d.name, e)) && d.looksOwned(e):
			strays = true
		}
	}
	d.foreign = d.foreign && strays
	d.present.digests = nil
	return partial.flush(ctx)
}

func isPartial(v volume.View, e volume.Dirent) bool {
	return strings.HasPrefix(e.Name, partialPrefix) && v.Migrated(e.Ino).Source.State == volume.PartialCopy
}

// spares reports whether an entry of the directory dir is none of this pass's business.
func (p *pass) spares(dir string, e volume.Dirent) bool {
	return p.excludes(dir, e.Name, e.Type) && e.Name != asideName(e.Ino) || p.boundary(e) != nil
}

// A victim is an entry of the destination that the source lacks.
type victim struct {
	volume.Dirent
	dir     cluster.Ino
	path    string // below the root
	depth   int
	partial bool
}

func (d *directory) victimOf(e volume.Dirent) victim {
	return victim{Dirent: e, dir: d.ino, path: path.Join(d.name, e.Name), depth: d.depth + 1}
}

// A verdictFunc receives an entry that can be deleted, with nil, or one that must stay, with the reason.
type verdictFunc func(victim, *Finding) error

// judge decides about an entry and all that is below it, contents first, and reports whether all
// can be deleted. It passes over excluded entries, and over the directories that hold what stays.
// A reserved copy counts as gone.
func (p *pass) judge(ctx context.Context, x victim, verdict verdictFunc) (whole bool, _ error) {
	v := p.Volume.View()
	n := v.Migrated(x.Ino)
	x.partial = n.Source.State == volume.PartialCopy
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case n.Ino == 0, p.dryRun.hasLeft(n.Ino), p.places.reserved[n.Ino]:
		return true, nil
	case !x.partial && !p.Overwrite && !p.owns(x.Name, &n):
		return false, verdict(x, errClientsFile)
	case n.Type != cluster.TypeDirectory:
		return true, verdict(x, nil)
	case x.depth > maxDepth:
		return false, verdict(x, errTooDeep)
	}
	whole = true
	for e := range treewalk.Entries(v.ReadDir, x.Ino) {
		if p.spares(x.path, e) && !isPartial(v, e) {
			whole = false
			continue
		}
		gone, err := p.judge(ctx, victim{Dirent: e, dir: x.Ino, path: x.path + "/" + e.Name, depth: x.depth + 1}, verdict)
		if err != nil {
			return false, err
		}
		whole = whole && gone
	}
	if !whole {
		return false, nil
	}
	return true, verdict(x, nil)
}

// countTree returns how many entries the deletion of x removes at most.
func (p *pass) countTree(ctx context.Context, x victim) (doomed uint64, _ error) {
	_, err := p.judge(ctx, x, func(x victim, stays *Finding) error {
		if stays == nil && !x.partial {
			doomed++
		}
		return nil
	})
	return doomed, err
}

// countDoomed returns how many entries the sweep of the directory deletes at most.
func (d *directory) countDoomed(ctx context.Context) (doomed uint64, _ error) {
	var entries []volume.Dirent
	for _, name := range d.backlog.unlisted {
		e, _ := d.Volume.View().Lookup(d.ino, name) // judge passes over one that is gone
		entries = append(entries, e)
	}
	for _, name := range d.backlog.replaced {
		e, _ := d.Volume.View().Lookup(d.ino, string(name))
		entries = append(entries, e)
	}
	for _, e := range entries {
		n, err := d.countTree(ctx, d.victimOf(e))
		if err != nil {
			return 0, err
		}
		doomed += n
	}
	for _, sub := range d.backlog.below {
		n, err := sub.countDoomed(ctx)
		if err != nil {
			return 0, err
		}
		doomed += n
	}
	return doomed, nil
}
