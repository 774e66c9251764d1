package migrate

import (
	"context"
	"math"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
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

// A dryRun takes the place of the commands of a pass. It is nil in a real one.
type dryRun struct {
	share safety.Share

	mu    sync.Mutex
	moved map[cluster.Ino]bool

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
	dry := &dryRun{moved: map[cluster.Ino]bool{}, turn: make(chan struct{}, 1), found: found}
	p := &pass{worker: worker{Destination: m.Destination, Migration: Migration{Job: last.Job, Spec: spec}}, migrator: &m, dryRun: dry}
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
	return Preview{p.progress.Totals, p.progress.Work, m.Net.Active() && spec.Brakes(dry.share)}, err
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

// hasMoved reports whether a dry run pretends that a directory has left its place.
func (r *dryRun) hasMoved(dir cluster.Ino) bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moved[dir]
}

// previewMove pretends that the copy former, whose path is from, takes the place of old.
func (d *directory) previewMove(former cluster.Ino, from string, old *volume.MigratedInode) {
	d.dryRun.mu.Lock()
	d.dryRun.moved[former] = true
	d.dryRun.mu.Unlock()
	if old.Type == cluster.TypeDirectory {
		e := volume.Dirent{Ino: old.Ino, Type: old.Type, Name: string(d.entry.Name)}
		d.parent.guard.Lock()
		d.parent.backlog.displaced = append(d.parent.backlog.displaced, e)
		d.parent.guard.Unlock()
	}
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
