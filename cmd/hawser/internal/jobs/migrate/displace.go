package migrate

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A move that displaces an entry deletes it, so the walk does not make such a move. It defers the
// directory and reserves its copy, which then counts as neither deleted nor free to be taken over.
// A directory whose name a reserved copy still has is deferred too.
//
// Once the safety net admits that, the pass deletes the displaced entries under their own paths, moves
// the reserved copies, and walks the deferred directories. That walk can defer others, but none twice.

// errDeferred ends the first visit of a deferred directory, which has changed nothing.
var errDeferred = errors.New("the directory waits for the deletions")

var errLeftAside = &Finding{Conflict, "an unfinished pass has hidden this directory to make way for another: " +
	"rename it to keep its files, or run a pass with --delete"}

// deferWalk leaves the directory for resumeDeferred. The caller holds places.
func (d *directory) deferWalk() {
	d.wasDeferred = true
	d.places.deferred = append(d.places.deferred, d)
	d.parent.guard.Lock()
	defer d.parent.guard.Unlock()
	d.parent.backlog.hasDeferred = true
}

// resumeDeferred moves and walks the directories that are deferred so far. d is the root, and no walk is running.
func (d *directory) resumeDeferred(ctx context.Context) error {
	var first, last []*directory
	for _, sub := range d.places.deferred {
		if d.places.reserved[sub.occupant().Ino] { // its name may become free without a temporary one
			last = append(last, sub)
		} else {
			first = append(first, sub)
		}
	}
	d.places.deferred = nil
	if err := d.admitDisplacing(ctx, first); err != nil {
		return err
	}
	var current []*directory
	for _, sub := range slices.Concat(first, last) {
		err := sub.revisit(ctx, func() error {
			current = append(current, sub)
			return sub.displace(ctx)
		})
		if err != nil {
			return err
		}
	}
	clear(d.places.reserved)
	for _, sub := range current {
		if err := sub.revisit(ctx, func() error { return sub.syncBelowParent(ctx, func() {}) }); err != nil {
			return err
		}
	}
	return nil
}

// admitDisplacing waits until the pass may delete the entries that have the names of some directories.
// The safety net is also told of the backlog, so that it holds a pass as early as possible.
func (d *directory) admitDisplacing(ctx context.Context, deferred []*directory) error {
	var displaced uint64
	deletes := false
	for _, sub := range deferred {
		old := sub.occupant()
		if old.Ino == 0 {
			continue
		}
		n, err := d.countTree(ctx, sub.parent.victimOf(sub.entryOf(&old)))
		if err != nil {
			return err
		}
		displaced += n
		deletes = true
	}
	if !deletes {
		return nil
	}
	doomed, err := d.countDoomed(ctx)
	if err != nil {
		return err
	}
	if err := d.admit(ctx, d.shareOf(displaced+doomed)); err != nil {
		return err
	}
	return d.checkSource(ctx)
}

// revisit opens a deferred directory and calls work, unless the source has changed while the pass waited.
// It reports a Finding for the directory.
func (d *directory) revisit(ctx context.Context, work func() error) error {
	err := d.parent.settle(ctx, d.name, d.reopen(ctx, work))
	if err != nil {
		return err
	}
	return d.parent.commitFindings(ctx)
}

// reopen calls work while the directory and those above it are open. It fails with errChanged unless the
// source still has each of them under its name.
func (d *directory) reopen(ctx context.Context, work func() error) error {
	if d.parent == nil {
		return work()
	}
	return d.parent.reopen(ctx, func() error {
		now, err := d.parent.file.Lookup(ctx, d.entry.Name)
		switch {
		case err != nil:
			return inSource(ctx, err)
		case now.Err != nil, now.Mount, now.Type != cluster.TypeDirectory, now.ID != d.entry.ID:
			return errChanged
		}
		return withFile(ctx, d.parent.file, &d.entry, func(file source.File) error {
			d.file = file
			return work()
		})
	})
}

// displace deletes what has the name of a deferred directory, and moves the directory's copy there. If
// something must stay or the volume refuses, the walk updates the entry with that name instead.
func (d *directory) displace(ctx context.Context) error {
	former, names := d.formerCopy()
	if !d.places.reserved[former.Ino] || len(names) == 0 || !d.mayMove(&former) {
		return nil
	}
	if old := d.occupant(); old.Ino != 0 {
		free, err := d.freeName(ctx, &old)
		if err != nil || !free {
			return unlessRefused(err)
		}
	}
	return unlessRefused(d.moveCopy(ctx))
}

// freeName deletes old, which has the directory's name, except for the reserved copies. It reports whether old is gone.
func (d *directory) freeName(ctx context.Context, old *volume.MigratedInode) (bool, error) {
	if !d.mayDisplace(ctx, old) { // a client may have used it while the pass waited
		return false, nil
	}
	if err := d.setReservedAside(ctx, d.entryOf(old)); err != nil {
		return false, err
	}
	del := deleter{directory: d.parent}
	if _, err := del.addTree(ctx, d.entryOf(old)); err != nil {
		return false, err
	}
	if err := del.flush(ctx); err != nil {
		return false, err
	}
	if d.dryRun != nil {
		d.dryRun.pretendDeletion(old)
		return true, nil
	}
	return d.occupant().Ino == 0, nil
}

// setReservedAside gives the reserved copies at and below an entry temporary names beside the directory,
// as a swap of two directories needs. They admit nobody there.
func (d *directory) setReservedAside(ctx context.Context, e volume.Dirent) error {
	v := d.Volume.View()
	switch {
	case e.Type != cluster.TypeDirectory, d.dryRun.hasLeft(e.Ino):
		return nil
	case !d.places.reserved[e.Ino]:
		for sub := range treewalk.Entries(v.ReadDir, e.Ino) {
			if err := d.setReservedAside(ctx, sub); err != nil {
				return err
			}
		}
		return nil
	case d.dryRun != nil:
		d.dryRun.pretend(e.Ino, wasMoved)
		return nil
	}
	n, aside := v.Migrated(e.Ino), asideName(e.Ino)
	n.Source.Stamp, n.Mode, n.ACL = d.placeStamp(d.parent.ino, aside), 0, ""
	steps := []volume.MigrationStep{
		{Action: volume.MigrateMove, Name: aside, Ino: n.Ino, From: e.Name, Source: n.Source},
		{Action: volume.MigrateUpdate, Ino: n.Ino, Attr: n.Attr, Source: n.Source},
	}
	d.parent.backlog.unlisted = append(d.parent.backlog.unlisted, aside) // the sweep deletes it if its move fails
	_, err := d.commit(ctx, volume.Migrate{Dir: d.parent.ino, Steps: steps, Notes: []volume.JobNote{placeNote(n.Source.ID, n.Ino, aside)}})
	return err
}

// mayDisplace reports whether the inode with the directory's name is the migration's own, with all that it contains.
func (d *directory) mayDisplace(ctx context.Context, old *volume.MigratedInode) bool {
	e := d.entryOf(old)
	whole, err := d.judge(ctx, d.parent.victimOf(e), func(victim, *Finding) error { return nil })
	return err == nil && whole && d.owns(e.Name, old)
}

// entryOf returns the entry of the inode that has the directory's name.
func (d *directory) entryOf(old *volume.MigratedInode) volume.Dirent {
	return volume.Dirent{Ino: old.Ino, Type: old.Type, Name: string(d.entry.Name)}
}

// unlessRefused returns err unless it is a Finding.
func unlessRefused(err error) error {
	if _, refused := errors.AsType[*Finding](err); refused {
		return nil
	}
	return err
}
