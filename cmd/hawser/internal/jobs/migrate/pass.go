package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

const saveEvery = time.Second

// A Migrator runs the migrations of a volume on one node.
type Migrator struct {
	Destination
	Open func(context.Context, source.Location) (*source.Tree, error)
	// Helpers are the other nodes that may read the source. Ask runs a task on one of them.
	Helpers []cluster.NodeID
	Ask     func(context.Context, cluster.NodeID, *Task) ([]Outcome, error)
	Logger  *slog.Logger
	Net     safety.Net
}

// open opens a migration's source, and checks that it has not been unmounted or replaced.
func (m *Migrator) open(ctx context.Context, s *Spec) (*source.Tree, error) {
	tree, err := m.Open(ctx, s.Location)
	if err != nil {
		return nil, err
	}
	if err := s.checkFingerprint(tree.Fingerprint); err != nil {
		tree.Root.Close(ctx)
		return nil, err
	}
	return tree, nil
}

// checkSource returns an error if the source has been unmounted or replaced.
func (p *pass) checkSource(ctx context.Context) error {
	tree, err := p.migrator.open(ctx, &p.Spec)
	if err == nil {
		tree.Root.Close(ctx)
	}
	return err
}

// A pass is one attempt at a pass, on the node that walks the source.
type pass struct {
	worker   // its Cursor is the one that was saved last
	migrator *Migrator
	record   *durable.Run
	abort    context.CancelCauseFunc
	net      *safety.Pass // set before the sweep, if that has something to delete
	dryRun   *dryRun

	lanes  *lanes
	limit  *pace.Limit
	claims claims
	places places
	// Each of these has a token for each goroutine of its kind.
	walkers, transfers, segments chan struct{}

	reported reportLimit
	advanced atomic.Bool // something durable has been done since the last save

	mu       sync.Mutex
	progress Cursor
}

// Run is a durable.Handler.
func (m Migrator) Run(ctx context.Context, record *durable.Run) error {
	x, err := Decode(record.Job())
	if err != nil {
		return durable.Permanent(err)
	}
	x.Attempt = x.Job.Version
	if err := record.SetSpec(ctx, encode(x.Spec)); err != nil {
		return err
	}
	x.Job = record.Job()
	p := &pass{worker: worker{m.Destination, x, x.Job.SpecFence()}, migrator: &m, record: record, progress: x.Cursor}
	if _, exists := m.Volume.View().Inode(x.Root); !exists {
		m.Logger.Info("migration abandoned: its directory was deleted", "path", x.Path)
		return forgetAllNotes(ctx, m.Volume, x.Job)
	}
	if err := p.run(ctx); err != nil {
		return fmt.Errorf("migration to %q: %w", x.Path, err)
	}
	m.Logger.Info("migration finished a pass", event.Admin.Attr(), "source", x.Source, "path", x.Path,
		"files", p.Files, "bytes", p.Bytes, "copied", p.Copied, "removed", p.Removed, "failed", p.Failed)
	if p.Failed > 0 {
		return durable.Permanent(fmt.Errorf("migration to %q: entries that are not up to date: %d; see `hawser migrate report`, "+
			"then migrate again, or dismiss this with `hawser migrate cancel`", x.Path, p.Failed))
	}
	return nil
}

func (p *pass) run(ctx context.Context) (err error) {
	for p.Phase != Done {
		var next Phase
		switch p.Phase {
		case Receiving:
			err = durable.Permanent(errListIncomplete)
		case Starting:
			next, err = Copying, p.start(ctx)
		case Copying:
			next, err = Finishing, p.copy(ctx)
		case Finishing:
			next, err = Done, forgetNotes(ctx, p.Volume, p.Job, p.spentNotes()...)
		default:
			err = durable.Permanent(fmt.Errorf("unknown phase %q", p.Phase))
		}
		if err == nil && p.Phase != Copying { // a confirmation is for one pass
			err = safety.Rearm(ctx, p.Volume, p.Job.JobKey)
		}
		if err != nil {
			return err
		}
		p.progress.Phase = next
		p.advanced.Store(true)
		if err := p.save(ctx); err != nil {
			return err
		}
	}
	return nil
}

// save stores the progress if it has changed. Only durable progress clears the job's last error,
// so that a pass that always fails at the same point remains a health problem.
func (p *pass) save(ctx context.Context) error {
	p.mu.Lock()
	c := p.progress
	p.mu.Unlock()
	if c == p.Cursor {
		return nil
	}
	if p.Cursor = c; !p.advanced.Swap(false) {
		return p.record.Note(ctx, encode(c))
	}
	return p.record.Save(ctx, encode(c), volume.JobProgress{Files: c.Files, Bytes: c.Bytes})
}

func (p *pass) count(t Totals, w Work) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress.Totals.add(t)
	if p.progress.Work.add(w); w != (Work{}) {
		p.advanced.Store(true)
	}
}

// copy walks the source.
func (p *pass) copy(ctx context.Context) error {
	if err := forgetNotes(ctx, p.Volume, p.Job, problemNotes); err != nil {
		return err
	}
	tree, err := p.migrator.open(ctx, &p.Spec)
	if err != nil {
		return err
	}
	defer tree.Root.Close(ctx)
	if err := p.endUserSeals(ctx); err != nil {
		return err
	}

	parallel := cmp.Or(p.Parallel, DefaultParallel)
	p.lanes, p.limit = newLanes(p.migrator, &p.worker, parallel), pace.New(int64(p.Rate))
	stopRecruiting := p.lanes.recruit(ctx, tree)
	defer stopRecruiting()
	tasks := cap(p.lanes.free)
	p.walkers, p.transfers, p.segments = make(chan struct{}, 2*parallel), make(chan struct{}, 2*tasks), make(chan struct{}, tasks)
	p.places, p.progress.Waiting = newPlaces(), 0
	p.progress.Totals = Totals{} // the walk counts them again

	if err := p.whileSaving(ctx, func(ctx context.Context) error { return p.walk(ctx, tree) }); err != nil {
		return errors.Join(err, p.save(ctx))
	}
	// If the source went away during the walk, its files have seemed to vanish.
	return p.checkSource(ctx)
}

// endUserSeals unseals the parts of the destination that users have sealed since the last pass, and waits
// until they are writable. Users cannot seal them during a pass.
func (p *pass) endUserSeals(ctx context.Context) error {
	for {
		seals := p.Volume.View().UserSealsAround(p.Root)
		if len(seals) == 0 {
			return nil
		}
		for _, s := range seals {
			begun, err := safety.EndUserSeal(ctx, p.Volume, &s)
			if err != nil {
				return err
			}
			if begun {
				p.migrator.Logger.Info("ended a user's seal, because a migration writes to its tree", event.Admin.Attr(), "path", s.Path, "uid", s.User.UID)
			}
		}
		if !wait.Sleep(ctx, safety.UnsealPoll) {
			return ctx.Err()
		}
	}
}

// whileSaving runs work, and saves its progress periodically. It returns the first error that
// work, a save or any other caller of abort has.
func (p *pass) whileSaving(ctx context.Context, work func(context.Context) error) error {
	working, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	p.abort = abort
	done := make(chan error, 1)
	go func() { done <- work(working) }()
	for ticks := time.Tick(saveEvery); ; {
		select {
		case err := <-done:
			return cmp.Or(context.Cause(working), err)
		case <-ticks:
			if err := p.save(ctx); err != nil {
				abort(err)
			}
		}
	}
}

// spawn runs fn in a goroutine of wg as soon as there is a token. An error aborts the attempt.
func (p *pass) spawn(ctx context.Context, wg *sync.WaitGroup, tokens chan struct{}, fn func() error) error {
	select {
	case tokens <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	wg.Go(func() {
		defer func() { <-tokens }()
		if err := fn(); err != nil {
			p.abort(err)
		}
	})
	return nil
}
