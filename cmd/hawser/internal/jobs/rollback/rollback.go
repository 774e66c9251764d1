package rollback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// unpinTimeout bounds the release of the snapshots at the end of a rollback.
const unpinTimeout = 2 * time.Second

// A Volume is this node's replica of a volume.
type Volume interface {
	View() volume.View
	Now() cluster.Time
	// Sync waits until View shows every command that has completed.
	Sync(context.Context) error
	CreateSnapshot(ctx context.Context, name string) (volume.SnapshotID, error)
}

// A Target says which directory to roll back, and to what.
type Target struct {
	Dir      cluster.Ino // the live directory
	Path     string      // of Dir, for messages
	Snapshot volume.SnapshotID
	Source   cluster.Ino // the directory in Snapshot
}

// A Summary counts the changes of a rollback.
type Summary struct {
	Removed  uint64 // names that the snapshot does not have
	Replaced uint64 // names that get other contents
	Restored uint64 // names that come back
	Reset    uint64 // files and directories that stay, and get their old attributes
	// Writing counts the files in the tree that an NFSv4 client has open for writing.
	Writing uint64
	// Losses has the first paths that are removed or replaced.
	Losses []string
}

// Progress is the state of a rollback that has begun to change the tree.
type Progress struct {
	Undo        string // the snapshot of the state before
	Done, Total uint64 // steps
}

// A Worker rolls back the directories of one volume.
type Worker struct {
	Volume Volume
	// Propose executes a command exactly once. It is called concurrently.
	Propose func(context.Context, fsm.Body) ([]byte, error)
	// Dirty returns the files for which any node has uncommitted data.
	Dirty func(context.Context) (map[cluster.Ino]bool, error)
	// Report is called before the first change and after each step, never concurrently.
	Report func(Progress)
}

// Preview returns what a rollback would change now, or why it would be refused.
func Preview(ctx context.Context, v Volume, t Target) (Summary, error) {
	p, err := makePlan(ctx, v.View(), v.View(), t, v.Now())
	if err != nil {
		return Summary{}, err
	}
	return p.Summary, nil
}

// Run rolls a directory back, and returns the name of the undo snapshot. If that is empty,
// nothing was changed.
func (w Worker) Run(ctx context.Context, t Target) (_ Summary, undo string, _ error) {
	live := w.Volume.View()
	if err := checkWritable(live, t); err != nil {
		return Summary{}, "", err
	}
	if err := w.pin(ctx, t, t.Snapshot); err != nil {
		return Summary{}, "", err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unpinTimeout)
		defer cancel()
		_ = w.pin(ctx, t) // if the writer has ended or is cut off from the leader, the pin expires
	}()
	if err := w.settle(ctx, t); err != nil {
		return Summary{}, "", err
	}
	// A rollback that is refused or has nothing to do leaves no snapshot behind.
	p, err := makePlan(ctx, live, live, t, w.Volume.Now())
	if err != nil || p.steps() == 0 {
		return Summary{}, "", err
	}
	before, err := w.takeUndoSnapshot(ctx)
	if err != nil {
		return Summary{}, "", fmt.Errorf("failed to take a snapshot of the present state, so nothing was changed: %w", err)
	}
	if err := w.pin(ctx, t, t.Snapshot, before.Info.ID); err != nil {
		return Summary{}, "", err
	}
	undo = before.Info.Name
	w.Report(Progress{Undo: undo, Total: p.steps()})
	if p, err = makePlan(ctx, live, before.View, t, w.Volume.Now()); err != nil {
		return Summary{}, undo, err
	}
	x := execution{Worker: w, plan: p, before: before, progress: Progress{Undo: undo, Total: p.steps()}}
	return p.Summary, undo, x.run(ctx)
}

// pin keeps the given snapshots, and releases those of any interrupted rollback of the directory.
func (w Worker) pin(ctx context.Context, t Target, ids ...volume.SnapshotID) error {
	_, err := w.Propose(ctx, volume.PinSnapshots{Dir: t.Dir, IDs: ids})
	switch {
	case errors.Is(err, cluster.ESTALE):
		return errDeleted
	case errors.Is(err, cluster.EMLINK):
		return cluster.EAGAIN.Errorf("%d rollbacks are running in this volume: wait for one to finish", volume.MaxPins)
	}
	return err
}

// checkWritable refuses a mirror, and a directory in a sealed tree. The planner checks the seals below it.
func checkWritable(live volume.View, t Target) error {
	if _, ok := live.Mirror(); ok {
		return cluster.EROFS.Errorf("the volume is a read-only mirror of a backup: run `hawser backup promote` first")
	}
	if s, ok := live.OverlappingSeal(t.Dir); ok && !below(live, s.Dir, t.Dir) {
		return cluster.EROFS.Errorf("%q overlaps the sealed dataset %q: run `hawser dataset unseal` first, or roll back another directory", t.Path, s.Path)
	}
	return nil
}

func (w Worker) takeUndoSnapshot(ctx context.Context) (volume.SnapshotView, error) {
	base := "before-rollback-" + time.Now().UTC().Format("20060102T150405Z")
	for n, name := 2, base; ; n, name = n+1, fmt.Sprintf("%s-%d", base, n) {
		id, err := w.Volume.CreateSnapshot(ctx, name)
		switch {
		case err == nil:
			return w.Volume.View().At(id)
		case errors.Is(err, cluster.ENOSPC) && len(w.Volume.View().Snapshots()) >= volume.MaxSnapshots:
			return volume.SnapshotView{}, cluster.ENOSPC.Errorf("the volume has reached the limit of %d snapshots: delete one first", volume.MaxSnapshots)
		case !errors.Is(err, cluster.EEXIST):
			return volume.SnapshotView{}, err
		}
	}
}
