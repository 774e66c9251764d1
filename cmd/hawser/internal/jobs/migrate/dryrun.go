package migrate

import (
	"context"
	"math"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// The kinds of findings that only a dry run has.
const (
	WouldCopy   Kind = "copy"
	WouldMove   Kind = "move"
	WouldDelete Kind = "delete"
)

// A Preview sums up a dry run.
type Preview struct {
	Totals
	Work
	// Held reports that the brake would hold the deletions until they are confirmed.
	Held bool `json:"held"`
}

// A fate is what a dry run pretends to have done with a directory.
type fate uint8

const (
	inPlace fate = iota
	wasMoved
	wasDeleted
)

// A dryRun takes the place of the commands of a pass. It is nil in a real one.
type dryRun struct {
	held bool // the brake would hold the pass

	mu    sync.Mutex
	fates map[cluster.Ino]fate // of the directories that have left their places

	turn  chan struct{} // has a token during a call of found, which may wait for a client
	found func(name string, f Finding)
}

// DryRun walks the source as the pass that Begin would start, and calls found for what that would copy,
// move, delete or report. It stores nothing, and reads no file. spec.Root is 0 if it does not exist yet.
func (m Migrator) DryRun(ctx context.Context, spec Spec, force bool, found func(name string, f Finding)) (Preview, error) {
	if spec.FilesFrom {
		return Preview{}, cluster.EINVAL.Errorf("a dry run cannot have a list of changes, because it stores nothing")
	}
	v := m.Volume.View()
	last, exists := Find(v, spec.Root)
	if err := spec.follow(&last, force || isEmpty(v, spec.Root)); err != nil {
		return Preview{}, err
	}
	if !exists {
		last.Job.ID = math.MaxUint64 // its record would be newer than all marks
	}
	dry := &dryRun{fates: map[cluster.Ino]fate{}, turn: make(chan struct{}, 1), found: found}
	w := worker{Destination: m.Destination, Job: last.Job, Spec: spec}
	p := &pass{worker: w, migrator: &m, dryRun: dry}
	tree, err := m.open(ctx, &spec)
	if err != nil {
		return Preview{}, err
	}
	defer tree.Root.Close(ctx)
	p.walkers, p.places = make(chan struct{}, 2*DefaultParallel), newPlaces()
	working, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	p.abort = abort
	err = p.walk(working, tree)
	if working.Err() != nil {
		err = context.Cause(working)
	}
	return Preview{p.progress.Totals, p.progress.Work, dry.held}, err
}

func (r *dryRun) report(name string, f Finding) {
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	r.found(name, f)
}

func (r *dryRun) reportDeletions(victims []victim) {
	for _, x := range victims {
		if !x.partial {
			r.report(x.path, Finding{WouldDelete, "the source does not have it"})
		}
	}
}

func (r *dryRun) pretend(dir cluster.Ino, f fate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fates[dir] = f
}

// pretendDeletion pretends that a displaced directory is deleted, unless it was only set aside. A file may have other names.
func (r *dryRun) pretendDeletion(n *volume.MigratedInode) {
	if n.Type == cluster.TypeDirectory && !r.hasLeft(n.Ino) {
		r.pretend(n.Ino, wasDeleted)
	}
}

func (r *dryRun) fateOf(dir cluster.Ino) fate {
	if r == nil {
		return inPlace
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fates[dir]
}

// hasLeft reports whether a dry run pretends that a directory has left its place.
func (r *dryRun) hasLeft(dir cluster.Ino) bool { return r.fateOf(dir) != inPlace }

// hasDeleted reports whether a dry run pretends that a directory is deleted, alone or with one above it.
func (r *dryRun) hasDeleted(v volume.View, dir cluster.Ino) bool {
	if r == nil {
		return false
	}
	n, _ := v.Inode(dir)
	for !r.hasLeft(n.Ino) && n.Ino != n.Parent {
		n, _ = v.Inode(n.Parent)
	}
	return r.fateOf(n.Ino) == wasDeleted
}

// previewMove pretends that the copy former, whose path is from, becomes that of the directory.
func (d *directory) previewMove(former cluster.Ino, from string) {
	d.dryRun.pretend(former, wasMoved)
	d.ino = former
	d.count(Totals{}, Work{Moved: 1})
	d.dryRun.report(d.name, Finding{WouldMove, "it was " + from})
}

// placeFile is takeFile, except in a dry run.
func (d *directory) placeFile(ctx context.Context, f Part) error {
	if d.dryRun == nil {
		return d.takeFile(ctx, f)
	}
	switch p, err := d.plan(d.ino, &f); {
	case err != nil:
		return err
	case p.action == create, p.action == link:
		return d.previewCopy(ctx, &f)
	}
	return d.record(ctx, "", f.totals(), nil)
}

func (d *directory) previewCopy(ctx context.Context, f *Part) error {
	d.count(Totals{}, Work{Copied: 1, CopiedBytes: f.totals().Bytes})
	return d.record(ctx, d.pathOf(f.Name), f.totals(), &Finding{WouldCopy, "it is new or has changed"})
}
