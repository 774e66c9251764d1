package backend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/disk"
	"github.com/hawserfs/hawser/internal/wait"
)

// ReplaceNode joins this node in the place of the dead node of the same name. It then removes
// the stores of that node which this one has never had, so that repair starts at once, but
// keeps those whose removal would lose data. It can be repeated.
func (b *Backend) ReplaceNode(ctx context.Context, req api.JoinRequest) (done api.Replacement, err error) {
	if err := b.cfg.Member.Replace(ctx, req.Address, req.Token); err != nil {
		return done, err
	}
	r, err := b.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return done, err
	}
	// A disk that is still opening, or that cannot be opened, may hold one of the old stores.
	unavailable := b.cfg.Disks.Problems(nil)
	missing := disk.RegisteredOn(r, b.cfg.Member.Self())
	maps.DeleteFunc(missing, func(uuid string, _ cluster.StoreID) bool { return b.cfg.Disks.Path(uuid) != "" })
	for _, id := range slices.Sorted(maps.Values(missing)) {
		if len(unavailable) > 0 {
			done.Kept = append(done.Kept, api.KeptStore{Store: id, Reasons: unavailable})
			continue
		}
		if err := b.awaitStoreDown(ctx, id); err != nil {
			return done, err
		}
		switch c, err := b.RemoveDisk(ctx, api.DiskRequest{Store: id}); {
		case err == nil:
			done.Removed = append(done.Removed, id)
		case errors.Is(err, cluster.ENOTEMPTY):
			done.Kept = append(done.Kept, api.KeptStore{Store: id, Reasons: c.Reasons})
		default:
			return done, fmt.Errorf("this node has joined, but store %d of its predecessor is not removed yet; run the command again: %w", id, err)
		}
	}
	return done, nil
}

// awaitStoreDown waits until the cluster has learned from this node's heartbeats that it lacks a store.
func (b *Backend) awaitStoreDown(ctx context.Context, id cluster.StoreID) error {
	for {
		views, ok := b.cfg.Member.StoreViews(b.cfg.Conf.Repair.After)
		if ok && !slices.ContainsFunc(views, func(v member.StoreView) bool { return v.ID == id && v.Up }) {
			return nil
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return cluster.EAGAIN.Errorf("this node has joined, but store %d of its predecessor still counts as up: run the command again", id)
		}
	}
}
