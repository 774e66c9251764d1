package backend

import (
	"context"
	"path"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/rollback"
)

// rollbackService returns directories to their state in a snapshot.
type rollbackService struct {
	member    *member.Node
	newWorker func(context.Context, *member.Volume, func(rollback.Progress)) (rollback.Worker, error)
	queue     rollback.Queue
}

// PreviewRollback returns what RollBack would change now.
func (svc *rollbackService) PreviewRollback(ctx context.Context, req api.RollbackRequest) (api.Rollback, error) {
	v, target, err := svc.rollbackTarget(ctx, req)
	if err != nil {
		return api.Rollback{}, err
	}
	summary, err := rollback.Preview(ctx, v, target)
	return describeRollback(summary, ""), err
}

// RollBack makes a directory equal to its state in a snapshot.
func (svc *rollbackService) RollBack(ctx context.Context, req api.RollbackRequest, progress func(api.RollbackProgress)) (api.Rollback, error) {
	v, target, err := svc.rollbackTarget(ctx, req)
	if err != nil {
		return api.Rollback{}, err
	}
	ctx, end := v.While(ctx)
	defer end()
	var reported time.Time
	worker, err := svc.newWorker(ctx, v, func(p rollback.Progress) {
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			progress(api.RollbackProgress(p))
		}
	})
	if err != nil {
		return api.Rollback{}, err
	}
	var result api.Rollback
	err = whileInVolume(ctx, v, func(ctx context.Context) error {
		return svc.queue.Do(ctx, v.Info.ID, target.Dir, func() error {
			summary, undo, err := worker.Run(ctx, target)
			result = describeRollback(summary, undo)
			return err
		})
	})
	return result, err
}

// rollbackTarget finds a directory in a snapshot by its path, or else by its inode.
func (svc *rollbackService) rollbackTarget(ctx context.Context, req api.RollbackRequest) (_ *member.Volume, t rollback.Target, _ error) {
	t.Path = path.Clean("/" + req.Exact())
	v, dir, err := Lookup(ctx, svc.member, t.Path)
	switch {
	case err != nil:
		return nil, t, err
	case dir.Type != cluster.TypeDirectory:
		return nil, t, cluster.ENOTDIR.Errorf("%q is not a directory: copy a single file from .snapshot, or use `hawser snapshot restore`", t.Path)
	}
	s, err := findSnapshot(v.View(), req.Snapshot)
	if err != nil {
		return nil, t, err
	}
	old, err := v.View().At(s.ID)
	if err != nil {
		return nil, t, err
	}
	_, rest := splitVolume(t.Path)
	for _, ino := range []cluster.Ino{inodeAt(old.View, rest), dir.Ino} {
		if a, _ := old.Inode(ino); a.Type == cluster.TypeDirectory {
			t.Dir, t.Snapshot, t.Source = dir.Ino, s.ID, ino
			return v, t, nil
		}
	}
	return nil, t, cluster.ENOENT.Errorf("snapshot %q does not contain the directory %q", s.Name, t.Path)
}

func describeRollback(s rollback.Summary, undo string) api.Rollback {
	out := api.Rollback{Removed: s.Removed, Replaced: s.Replaced, Restored: s.Restored, Reset: s.Reset, Writing: s.Writing, Losses: []api.FilePath{}, Undo: undo}
	for _, p := range s.Losses {
		out.Losses = append(out.Losses, api.NewFilePath(p))
	}
	return out
}
