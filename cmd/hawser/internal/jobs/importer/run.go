package importer

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	commitTimeout = 30 * time.Second
	pollEvery     = 200 * time.Millisecond
)

// An Importer runs the imports of a volume.
type Importer struct {
	Volume    Volume
	Open      func(cluster.RemoteID) (objstore.Store, error)
	Refreshed func(cluster.RemoteID)                    // called when a refresh has finished
	Report    func(cluster.RemoteID, error)             // called for a missing, changed or corrupt object
	Sleep     func(context.Context, time.Duration) bool // wait.Sleep, except in tests
	Logger    *slog.Logger
	Downloads *Downloads // outlasts the attempts
	Net       safety.Net
}

// A run is one attempt at an import.
type run struct {
	Importer
	Import
	record *durable.Run
}

// Run is a durable.Handler.
func (im Importer) Run(ctx context.Context, record *durable.Run) error {
	x, err := decode(record.Job())
	if err != nil {
		return durable.Permanent(err)
	}
	r := run{im, x, record}
	for r.Phase != Done {
		if _, ok := r.Volume.View().Inode(r.Root); !ok {
			r.Logger.Info("import abandoned: its directory was deleted", "path", r.Path)
			return nil
		}
		if err := r.step(ctx); err != nil {
			return fmt.Errorf("import to %q: %w", r.Path, err)
		}
		if err := r.save(ctx); err != nil {
			return err
		}
	}
	if r.Pass > 1 {
		r.Refreshed(r.Remote)
	}
	r.Logger.Info("import finished", event.Admin.Attr(), "source", r.URL, "path", r.Path, "files", r.Files, "bytes", r.Bytes, "removed", r.Removed, "skipped", r.Skipped)
	return nil
}

// step advances the cursor. It can be repeated from any saved one.
func (r *run) step(ctx context.Context) error {
	switch r.Phase {
	case Listing:
		return r.listPage(ctx)
	case Pruning:
		return r.prune(ctx)
	case Sealing:
		return r.seal(ctx)
	case Verifying:
		return r.verify(ctx)
	case Copying:
		return r.copy(ctx)
	}
	return durable.Permanent(fmt.Errorf("unknown phase %q", r.Phase))
}

func (r *run) save(ctx context.Context) error { return r.saveWith(ctx, r.Volume.PutJob) }

func (r *run) saveWith(ctx context.Context, put durable.PutFunc) error {
	return r.record.SaveWith(ctx, put, encode(r.Cursor), volume.JobProgress{Files: r.Files, Bytes: r.Bytes})
}

func (r *run) pass() volume.ImportPass {
	return volume.ImportPass{Fence: r.record.Job().Fence(), Root: r.Root, Number: r.Pass}
}

// paced pauses after commit for as long as it took, which leaves at least half of the
// state machine's time to clients.
func (r *run) paced(ctx context.Context, commit func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	start := time.Now()
	err := commit(ctx)
	r.Sleep(ctx, time.Since(start))
	return err
}

// poll calls check until it reports completion or fails.
func (r *run) poll(ctx context.Context, check func() (done bool, _ error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if !r.Sleep(ctx, pollEvery) {
			return ctx.Err()
		}
	}
}
