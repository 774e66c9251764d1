package backend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// diskService brings this node's own disks into the cluster.
type diskService struct {
	member     *member.Node
	routed     *api.Endpoints
	lostAfter  func() time.Duration // repair.after
	reread     func() (conf.Config, error)
	disks      *disk.Service
	removeDisk func(context.Context, api.DiskRequest) (api.Consequences, error)
}

// AddDisk rereads the configuration, opens or creates the store in a directory of node.disks,
// and waits until it is served. It reopens a failed store without waiting for its hold-down.
func (svc *diskService) AddDisk(ctx context.Context, req api.FolderRequest) (api.Disk, error) {
	if !svc.member.Member() {
		return api.Disk{}, member.ErrNotMember
	}
	c, err := svc.reread()
	if err != nil {
		return api.Disk{}, err
	}
	expanded, matchErr := disk.Expand(c)
	at := slices.IndexFunc(expanded.Node.Disks, func(dir string) bool { return disk.SameDir(dir, req.Folder) })
	switch {
	case !slices.Contains(c.Node.Roles, "data"):
		return api.Disk{}, cluster.EINVAL.Errorf("cannot add a disk: node.roles of node %s does not include data", c.Node.Name)
	case at < 0 && matchErr != nil:
		return api.Disk{}, cluster.EINVAL.Errorf("%w", matchErr)
	case at < 0 && c.Node.MatchesPattern(req.Folder):
		return api.Disk{}, cluster.EINVAL.Errorf("the pattern in node.disks matches only mounted disks: mount a disk of its own for %s, and retry", req.Folder)
	case at < 0:
		return api.Disk{}, cluster.EINVAL.Errorf("node.disks in the configuration of node %s is %s: add %s to it, so that the disk is opened after a restart, and retry",
			c.Node.Name, strings.Join(slices.Concat(c.Node.Disks, c.Node.Patterns), ", "), req.Folder)
	}
	dir := expanded.Node.Disks[at]
	svc.disks.Relist(c.Node)
	current, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Disk{}, err
	}
	own := disk.RegisteredOn(current, svc.member.Self())
	d, err := svc.disks.Add(disk.Addition{Dir: dir, Replaces: req.Replaces, Unmounted: req.AllowUnmounted}, own)
	if err != nil {
		return api.Disk{}, err
	}
	_, before := own[d.HexUUID()]
	err = d.Failed()
	if err != nil && req.Replaces == 0 {
		err = d.Reopen(ctx)
	}
	if err != nil {
		return api.Disk{}, fmt.Errorf("the disk in %s has failed (%w): for a new disk, use another directory, "+
			"or run `hawser disk remove` on the failed disk, mount the new disk there and run `hawser disk add`", dir, err)
	}
	for ctx.Err() == nil { // the cluster assigns its id within a heartbeat or two
		if r, err := svc.member.Registry(); err == nil {
			if record, ok := r.StoreByUUID(d.UUID()); ok {
				removed := record.State == registry.StoreRemoved
				if removed && req.Replaces != 0 {
					svc.disks.AwaitClosed(ctx, record.UUID)
					return api.Disk{}, cluster.EINVAL.Errorf("%s holds disk %d, which was removed: mount a new disk there, or name another directory", dir, record.ID)
				}
				if _, served := svc.disks.Server.Local(record.ID); served {
					return api.Disk{Folder: dir, Store: record.ID, Before: before, Removed: removed}, nil
				}
			}
		}
		wait.Sleep(ctx, 50*time.Millisecond)
	}
	return api.Disk{}, cluster.EAGAIN.Errorf("the disk is open, but the cluster has not assigned its number yet: see `hawser status`")
}

// ReplaceNode joins this node in the place of the dead node of the same name. The stores of that node which
// this one has never had stay in the cluster, because their disks may only be unmounted. If the request says that
// they are gone, it removes them so that repair starts at once, unless that would lose data. It can be repeated.
func (svc *diskService) ReplaceNode(ctx context.Context, req api.ReplaceRequest) (done api.Replacement, err error) {
	if req.AllowUnmounted {
		svc.disks.AcceptUnmounted()
	} else if !svc.member.Member() {
		if err := svc.disks.RefuseUnmounted(); err != nil {
			return done, err
		}
	}
	if err := svc.member.Replace(ctx, req.Address, req.Token); err != nil {
		return done, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return done, err
	}
	// A disk that is still opening, or that cannot be opened, may hold one of the old stores.
	doubts := svc.disks.Problems(nil)
	missing := disk.RegisteredOn(r, svc.member.Self())
	maps.DeleteFunc(missing, func(uuid string, _ cluster.StoreID) bool { return svc.disks.Path(uuid) != "" })
	for _, id := range slices.Sorted(maps.Values(missing)) {
		if len(doubts) > 0 {
			done.Kept = append(done.Kept, api.KeptStore{Store: id, Reasons: doubts})
			continue
		}
		if err := svc.awaitStoreDown(ctx, id); err != nil {
			return done, err
		}
		if !req.DisksGone {
			svc.keepMissing(ctx, id, &done)
			continue
		}
		switch c, err := svc.removeDisk(ctx, api.DiskRequest{Store: id}); {
		case err == nil:
			done.Removed = append(done.Removed, id)
		case errors.Is(err, cluster.ENOTEMPTY):
			done.Kept = append(done.Kept, api.KeptStore{Store: id, Reasons: c.Reasons})
		default:
			return done, fmt.Errorf("this node has joined, but disk %d of its predecessor is not removed yet; run the command again: %w", id, err)
		}
	}
	return done, nil
}

// keepMissing lists a missing store as Kept if the cluster may need its data, and otherwise as Awaited.
func (svc *diskService) keepMissing(ctx context.Context, id cluster.StoreID, done *api.Replacement) {
	c, err := svc.routed.DiskNeeded(ctx, api.DiskRequest{Store: id})
	if err != nil {
		c.Reasons = append(c.Reasons, fmt.Sprintf("failed to check whether its data has other copies: %v", err))
	}
	if len(c.Reasons) > 0 {
		done.Kept = append(done.Kept, api.KeptStore{Store: id, Reasons: c.Reasons})
		return
	}
	done.Awaited = append(done.Awaited, id)
}

// awaitStoreDown waits until the cluster has learned from this node's heartbeats that it lacks a store.
func (svc *diskService) awaitStoreDown(ctx context.Context, id cluster.StoreID) error {
	for {
		views, ok := svc.member.StoreViews(svc.lostAfter())
		if ok && !slices.ContainsFunc(views, func(v member.StoreView) bool { return v.ID == id && replication.Running(v) }) {
			return nil
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return cluster.EAGAIN.Errorf("this node has joined, but disk %d of its predecessor still counts as up: run the command again", id)
		}
	}
}
