package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/rollback"
)

// RollbackWorker returns a worker that changes a volume through this node's front-end.
func (j *Jobs) RollbackWorker(ctx context.Context, v *member.Volume, report func(rollback.Progress)) (rollback.Worker, error) {
	if j.cfg.FS() == nil {
		return rollback.Worker{}, cluster.EAGAIN.Errorf("this node does not serve NFS now: run the command on one that does")
	}
	if j.cfg.Member.MetadataFull(v.Info.ID) { // it would remove files, and then fail to bring any back
		return rollback.Worker{}, member.ErrMetadataFull
	}
	writer, err := j.cfg.writer(ctx, v.Info.ID)
	return rollback.Worker{
		Volume: v, Report: report,
		Propose: writer.ProposeOrAbandon,
		Dirty:   func(ctx context.Context) (map[cluster.Ino]bool, error) { return j.cfg.dirtyFiles(ctx, v) },
	}, err
}
