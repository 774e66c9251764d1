package migrate

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// clearBacklog makes the deletions that the walk of the root has left, once the safety net admits them.
func (d *directory) clearBacklog(ctx context.Context) error {
	if !d.present.hasContent {
		return errEmptySource
	}
	for len(d.places.deferred) > 0 {
		if err := d.resumeDeferred(ctx); err != nil {
			return err
		}
	}
	doomed, err := d.countDoomed(ctx)
	if err != nil {
		return err
	}
	if doomed > 0 {
		if err := d.admit(ctx, d.shareOf(doomed)); err != nil {
			return err
		}
	}
	if err := d.checkSource(ctx); err != nil {
		return err
	}
	return d.sweep(ctx, func() {})
}

// shareOf adds further deletions to those that any attempt at the pass has made, and compares the sum with the tree of the last
// finished pass. What this pass has added does not count, or a source that was replaced by a larger one would get past the brake.
func (p *pass) shareOf(further uint64) safety.Share {
	p.mu.Lock()
	defer p.mu.Unlock()
	doomed := p.progress.Removed + further
	total := p.Baseline
	if total == 0 {
		total = p.progress.Files + p.progress.Directories + doomed
	}
	return safety.Share{Doomed: doomed, Total: max(total, doomed)}
}

// admit waits until the pass may delete a share of its tree.
func (p *pass) admit(ctx context.Context, share safety.Share) error {
	if p.dryRun != nil {
		p.dryRun.held = p.dryRun.held || p.Brakes(share)
		return nil
	}
	p.net = p.newNetPass()
	err := p.net.Admit(ctx, share)
	if !safety.Waits(err) {
		return err
	}
	p.setWaiting(share.Doomed)
	defer p.setWaiting(0)
	return p.net.Await(ctx, share)
}

func (p *pass) setWaiting(doomed uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress.Waiting = doomed
	p.advanced.Store(true)
}

// sweep clears the backlog of the directory and of those below it, and finishes them. It calls idle
// when it only waits for others.
func (d *directory) sweep(ctx context.Context, idle func()) error {
	err := d.sweepBelow(ctx)
	if err == nil {
		err = d.deleteBacklog(ctx)
	}
	err = d.join(ctx, err, idle)
	if err := d.commitFindings(ctx); err != nil {
		return err
	}
	if err != nil || !d.backlog.finishes {
		return err
	}
	return d.finish(ctx)
}

func (d *directory) sweepBelow(ctx context.Context) error {
	for _, sub := range d.backlog.below {
		var err error = errChanged
		if e, _ := d.Volume.View().Lookup(d.ino, string(sub.entry.Name)); e.Ino == sub.ino || d.dryRun != nil {
			err = d.visit(ctx, sub, func(idle func()) error { return sub.sweep(ctx, idle) })
		}
		if err := d.settle(ctx, sub.name, err); err != nil {
			return err
		}
	}
	return nil
}

// deleteBacklog asks the source about each name again. A listing proves nothing, because it can skip
// entries while the directory changes, and the pass may have waited since.
func (d *directory) deleteBacklog(ctx context.Context) error {
	del := deleter{directory: d}
	for _, name := range d.backlog.unlisted {
		e, exists := d.Volume.View().Lookup(d.ino, name)
		if !exists || d.spares(d.name, e) {
			continue
		}
		_, err := d.file.Lookup(ctx, source.Name(name))
		if errors.Is(err, source.ErrAbsent) {
			_, err = del.addTree(ctx, e)
		} else {
			err = inSource(ctx, err)
		}
		if err != nil {
			return err
		}
	}
	if err := del.flush(ctx); err != nil {
		return err
	}
	for _, name := range d.backlog.replaced {
		if err := d.settle(ctx, d.pathOf(name), d.replaceDirectory(ctx, name)); err != nil {
			return err
		}
	}
	return d.startBatch(ctx)
}

// replaceDirectory deletes a directory, and starts to copy the file that has its name in the source.
func (d *directory) replaceDirectory(ctx context.Context, name source.Name) error {
	e, err := d.file.Lookup(ctx, name)
	switch {
	case err != nil:
		return inSource(ctx, err)
	case e.Err != nil, e.Mount, e.Type == 0, e.Type == cluster.TypeDirectory:
		return errChanged
	}
	old, _ := d.Volume.View().Lookup(d.ino, string(name))
	if old.Type != cluster.TypeDirectory || d.spares(d.name, old) {
		return d.placeFile(ctx, Part{Entry: e})
	}
	del := deleter{directory: d}
	whole, err := del.addTree(ctx, old)
	if err == nil {
		err = del.flush(ctx)
	}
	switch {
	case err != nil:
		return err
	case !whole:
		return &Finding{Conflict, "a directory has its name, and holds entries that must stay"}
	case d.dryRun != nil:
		return d.previewCopy(ctx, &Part{Entry: e})
	}
	return d.takeFile(ctx, Part{Entry: e})
}
