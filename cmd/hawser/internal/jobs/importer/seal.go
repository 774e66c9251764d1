package importer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ownSeal returns the active seal of root, or one with ID 0. It fails if another seal overlaps the tree.
func ownSeal(v volume.View, root cluster.Ino) (volume.Seal, error) {
	s, ok := v.OverlappingSeal(root)
	if ok && s.Dir != root {
		return s, cluster.EINVAL.Errorf("the path overlaps the sealed dataset %q: unseal that first", s.Path)
	}
	return s, nil
}

// unseal returns when the import can change the tree. A sealed tree stays read-only for
// everyone else.
func (r *run) unseal(ctx context.Context) error {
	return r.poll(ctx, func() (bool, error) {
		s, err := ownSeal(r.Volume.View(), r.Root)
		switch {
		case err != nil || s.ID == 0 || s.State == volume.SealRefreshing:
			return true, err
		case s.State == volume.Unsealing || s.State == volume.SealFlushing || s.Replaces != 0:
			return false, nil
		case s.State == volume.Sealed:
			return false, r.Volume.Commit(ctx, volume.ReopenSeal{Fence: r.record.Job().Fence(), ID: s.ID})
		}
		// BeginUnseal has no fence. This one shows that the seal is not that of a newer run.
		if err := r.Volume.Commit(ctx, volume.PruneImport{ImportPass: r.pass()}); err != nil {
			return false, err
		}
		return false, r.Volume.Commit(ctx, volume.BeginUnseal{ID: s.ID})
	})
}

// seal returns when the front-ends have sealed the tree.
func (r *run) seal(ctx context.Context) error {
	if _, err := ownSeal(r.Volume.View(), r.Root); err != nil {
		return err
	}
	if err := r.Volume.Commit(ctx, volume.BeginSeal{Dir: r.Root, Path: r.Path}); err != nil {
		return fmt.Errorf("seal the tree: %w", err)
	}
	if r.Phase = Done; r.Copy || r.Verify {
		r.Phase = Verifying
	}
	return r.poll(ctx, func() (bool, error) {
		s, err := ownSeal(r.Volume.View(), r.Root)
		if s.ID == 0 {
			err = errors.New("sealing failed or was cancelled: see `hawser dataset status`")
		}
		return s.State >= volume.Sealed, err
	})
}

// endRefresh begins to seal a tree again whose refresh was cancelled. A seal that is still being
// reopened cannot turn back, so it first waits for the front-ends to finish that.
func endRefresh(ctx context.Context, v Volume, root cluster.Ino, sleep func(context.Context, time.Duration) bool) error {
	for {
		switch s, _ := ownSeal(v.View(), root); {
		case s.Dir == root && s.State == volume.SealRefreshing:
			return v.Commit(ctx, volume.BeginSeal{Dir: root, Path: s.Path})
		case s.Dir != root || !s.Reopening:
			return nil
		case !sleep(ctx, pollEvery):
			return cluster.EAGAIN.Errorf("the import has stopped, but its dataset is not sealed again yet: run the command again")
		}
	}
}
