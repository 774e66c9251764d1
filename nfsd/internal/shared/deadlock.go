package shared

import (
	"context"

	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/vfs"
)

// Deadlocked is lockwait.Queue.Deadlocked with the locks of the identity's file system.
func (id *Identity) Deadlocked(ctx context.Context, q *lockwait.Queue, w lockwait.Waiter) bool {
	return q.Deadlocked(ctx, w, func() lockwait.Holdings { return id.holdings(ctx) })
}

// holdings reads the locks of all owners under one read index.
func (id *Identity) holdings(ctx context.Context) lockwait.Holdings {
	r := vfs.NewRequest(ctx, vfs.Cred{})
	return func(w *lockwait.Waiter) (held []lockwait.Range) {
		locks, err := id.FS.OwnerLocks(r, vfs.File(w.File), w.Owner)
		if err != nil {
			return nil // the client's next retry searches again
		}
		for _, l := range locks {
			held = append(held, lockwait.Range{Start: l.Start, End: l.End, Exclusive: l.Exclusive})
		}
		return held
	}
}
