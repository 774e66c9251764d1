package rollback

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// settleTimeout exceeds the client lease, after which a delegation is revoked.
	settleTimeout = 2 * time.Minute
	settlePause   = 250 * time.Millisecond
)

// settle recalls the tree's write delegations, and waits until they have been returned and
// the nodes have committed their dirty data. The undo snapshot then contains those writes,
// and they cannot arrive after the rollback.
func (w Worker) settle(ctx context.Context, t Target) error {
	live := w.Volume.View()
	dirty, err := w.Dirty(ctx)
	if err != nil || len(dirty) == 0 && !live.Denying() {
		return err
	}
	busy := map[cluster.Ino]string{}
	err = walk(ctx, live, t.Dir, t.Path, 0, func(_ cluster.Ino, at string, e volume.Dirent) {
		if dirty[e.Ino] || hasState(live, e.Ino, isDelegation) {
			busy[e.Ino] = path.Join(at, e.Name)
		}
	})
	for deadline := time.Now().Add(settleTimeout); err == nil && len(busy) > 0; {
		if time.Now().After(deadline) {
			return cluster.EAGAIN.Errorf("clients keep writing to %q, so nothing was changed: stop them and retry", slices.Min(slices.Collect(maps.Values(busy))))
		}
		err = w.awaitFiles(ctx, busy)
	}
	return err
}

// awaitFiles recalls the delegations of the busy files, pauses, and forgets those that are idle.
func (w Worker) awaitFiles(ctx context.Context, busy map[cluster.Ino]string) error {
	delegated := map[cluster.Ino]bool{}
	for ino := range busy {
		if delegated[ino] = hasState(w.Volume.View(), ino, isDelegation); !delegated[ino] {
			continue
		}
		if _, err := w.Propose(ctx, volume.RecallDelegations{Ino: ino}); err != nil {
			return err
		}
	}
	if !wait.Sleep(ctx, settlePause) {
		return ctx.Err()
	}
	// A client writes before it returns a delegation, so the nodes are asked afterwards.
	dirty, err := w.Dirty(ctx)
	maps.DeleteFunc(busy, func(ino cluster.Ino, _ string) bool { return !delegated[ino] && !dirty[ino] })
	return err
}

func isDelegation(s *volume.State) bool { return s.Kind == volume.StateDelegation }

func isWriter(s *volume.State) bool {
	return s.Kind == volume.StateOpen && s.Access&volume.ShareWrite != 0
}

func hasState(live volume.View, ino cluster.Ino, match func(*volume.State) bool) (found bool) {
	live.States(ino, func(s *volume.State) bool {
		found = match(s)
		return !found
	})
	return found
}
