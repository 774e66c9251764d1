package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	minInterval   = 5 * time.Second
	maxInterval   = 15 * time.Minute // unless the scan is long
	scanPause     = 20               // the next scan waits this many times as long as one took
	commandCost   = 256              // inodes that a command counts for in the rate limit
	commitTimeout = 30 * time.Second
)

// A Worker runs the rules of a volume.
type Worker struct {
	Volume Volume
	// Dirty returns the files with uncommitted data on any node. Afterwards, the volume's
	// View shows all other writes that were acknowledged before the call.
	Dirty    func(context.Context) (map[cluster.Ino]bool, error)
	Open     func(cluster.RemoteID) (objstore.Store, error)
	ReadBlob func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error
	Wait     func(ctx context.Context, inodes int) error // the rate limit
	Now      func() time.Time
	Logger   *slog.Logger
}

// A pass is one scan of a rule's directory, with the actions that follow.
type pass struct {
	Worker
	Record
	run  *durable.Run // nil in a preview
	view volume.View
	dir  cluster.Ino  // 0 if it is missing
	attr cluster.Attr // of dir

	now   cluster.Time // these three are as of the last refresh
	dirty map[cluster.Ino]bool
	rules []Record

	kept    []*unit // the units that Keep protects, newest first
	backlog bool    // a move is waiting for other conversions
}

func (w Worker) newPass(r Record, run *durable.Run) *pass {
	view := w.Volume.View()
	attr, _ := view.Inode(view.DirAt(r.Dir))
	return &pass{Worker: w, Record: r, run: run, view: view, dir: attr.Ino, attr: attr}
}

// Preview returns what a rule would do now, newest entry first. It changes nothing.
func (w Worker) Preview(ctx context.Context, spec Spec) ([]Entry, error) {
	j, _ := w.Volume.View().Job(spec.key())
	r, err := decode(j)
	if err != nil {
		return nil, err
	}
	r.replace(spec)
	units, err := w.newPass(r, nil).scan(ctx)
	entries := make([]Entry, len(units))
	for i, u := range units {
		entries[i] = u.Entry
	}
	return entries, err
}

// Run is the durable.Handler of JobType.
func (w Worker) Run(ctx context.Context, run *durable.Run) error {
	r, err := decode(run.Job())
	if err != nil {
		return err
	}
	p := w.newPass(r, run)
	if err := p.finishDeletion(ctx); err != nil {
		return err
	}
	if p.Removed {
		return p.commit(ctx, volume.DeleteJob{JobKey: p.key(), ID: run.Job().ID})
	}
	p.Scanned = w.Now()
	units, err := p.scan(ctx)
	if err != nil {
		return err
	}
	pause := max(minInterval, scanPause*w.Now().Sub(p.Scanned))
	p.summarize(units)
	if err := p.actOnAll(ctx, units); err != nil {
		return err
	}
	if !p.backlog {
		pause = max(pause, min(p.settle(), maxInterval))
	}
	run.RepeatAt(w.Now().Add(pause))
	if p.dir == 0 {
		return p.save(ctx, "the directory is missing")
	}
	return p.save(ctx, "")
}

// summarize counts the units, and forgets the copies of those that are gone.
func (p *pass) summarize(units []*unit) {
	known := p.Copies
	p.Entries, p.Skipped, p.Copies = len(units), 0, nil
	for _, u := range units {
		if u.Skip {
			p.Skipped++
		}
		if id := u.copyID(); slices.Contains(known, id) {
			p.Copies = append(p.Copies, id)
		}
	}
}

// actOnAll works from the oldest unit on. A failed copy holds back only its own unit,
// unless the whole remote is failing.
func (p *pass) actOnAll(ctx context.Context, units []*unit) (failed error) {
	remoteDown := false
	for _, u := range slices.Backward(units) {
		safe := p.CopyRemote == 0
		if !safe && !remoteDown && (u.Copy || u.Delete) {
			err := p.copy(ctx, u)
			if safe = err == nil; !safe && !errors.Is(err, errChanged) {
				failed = cmp.Or(failed, fmt.Errorf("failed to copy %q: %w", u.Name, err))
				remoteDown = errors.Is(err, objstore.ErrUnavailable)
			}
		}
		var err error
		switch {
		case u.Delete && safe:
			err = p.delete(ctx, u)
		case u.Move:
			err = p.move(ctx, u)
		case u.tree.Open && p.since(u.changed) >= p.settle():
			err = p.recallDelegations(ctx, u)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("%q: %w", u.Name, err)
		}
	}
	return failed
}

// recallDelegations recalls the write delegations that clients keep after closing a file.
func (p *pass) recallDelegations(ctx context.Context, u *unit) (err error) {
	p.view.Unit(u.ref.Ino, func(_ string, a *cluster.Attr) {
		delegated := false
		p.view.States(a.Ino, func(s *volume.State) bool {
			delegated = s.Kind == volume.StateDelegation
			return !delegated
		})
		if delegated && err == nil {
			err = p.commit(ctx, volume.RecallDelegations{Ino: a.Ino})
		}
	})
	return cmp.Or(err, p.Wait(ctx, u.tree.Inodes))
}

func (p *pass) save(ctx context.Context, activity string) error {
	p.Activity = activity
	return p.run.Save(ctx, encode(p.cursor), volume.JobProgress{})
}

func (p *pass) commit(ctx context.Context, c fsm.Body) error {
	if err := p.Wait(ctx, commandCost); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return p.Volume.Commit(ctx, c)
}

func (p *pass) target(dir cluster.Ino, ref volume.UnitRef) volume.UnitTarget {
	return volume.UnitTarget{Fence: p.run.Job().Fence(), Dir: dir, UnitRef: ref}
}

func (p *pass) path(name string) string { return "/" + p.Volume.Name() + p.Dir + "/" + name }
