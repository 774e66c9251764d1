package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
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
		Propose: func(ctx context.Context, c fsm.Body) ([]byte, error) {
			return awaitCommand(ctx, func() ([]byte, error) { return writer.Propose(ctx, c, nil) })
		},
		Dirty: func(ctx context.Context) (map[cluster.Ino]bool, error) { return j.cfg.dirtyFiles(ctx, v) },
	}, err
}

// abandonAfter is how long an interrupted rollback waits for its commands in flight.
const abandonAfter = 2 * time.Second

// awaitCommand returns the result of propose, or gives up abandonAfter after ctx has ended.
// A writer repeats a command until it knows the outcome, which it never does while its node
// is cut off from the leader. An abandoned command can still execute.
func awaitCommand(ctx context.Context, propose func() ([]byte, error)) ([]byte, error) {
	var result []byte
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = propose()
		done <- err
	}()
	var abandon <-chan time.Time
	for ended := ctx.Done(); ; {
		select {
		case err := <-done:
			return result, err
		case <-ended:
			ended, abandon = nil, time.After(abandonAfter)
		case <-abandon:
			return nil, ctx.Err()
		}
	}
}
