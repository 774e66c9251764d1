package shared

import (
	"context"
	"time"
)

// sweepInterval is how often the stored results of idle connections are deleted.
const sweepInterval = 5 * time.Minute

// RunSweeps calls SweepResults periodically until ctx ends.
func (id *Identity) RunSweeps(ctx context.Context) {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			id.SweepResults(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// SweepResults deletes the stored results of the idle connections in Sessions.
func (id *Identity) SweepResults(ctx context.Context) {
	// Without the lease, a connection that looks idle may be active on another node.
	if !id.Gate.AwaitLease(ctx, id.Valid) || !id.Gate.IsOpen() {
		return
	}
	idle := id.Sessions.Idle(id.FS.Sessions(id.Sessions.Prefix()), id.Now())
	if len(idle) == 0 {
		return
	}
	if err := id.FS.DropSessions(ctx, idle); err != nil {
		id.Logger.Debug("failed to delete the stored results of idle connections; will retry", "err", err)
	}
}
