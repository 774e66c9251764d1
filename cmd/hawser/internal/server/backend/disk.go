package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/disk"
	"github.com/hawserfs/hawser/internal/wait"
)

// AddDisk reloads the configuration, opens or creates the store in a directory of node.disks,
// and waits until it is served.
func (b *Backend) AddDisk(ctx context.Context, req api.FolderRequest) (api.Disk, error) {
	if !b.cfg.Member.Member() {
		return api.Disk{}, member.ErrNotMember
	}
	c, err := b.cfg.Reload()
	if err != nil {
		return api.Disk{}, err
	}
	at := slices.IndexFunc(c.Node.Disks, func(dir string) bool { return disk.SameDir(dir, req.Folder) })
	switch {
	case !slices.Contains(c.Node.Roles, "data"):
		return api.Disk{}, cluster.EINVAL.Errorf("cannot add a disk: node.roles of node %s does not include data", c.Node.Name)
	case at < 0:
		return api.Disk{}, cluster.EINVAL.Errorf("node.disks in the configuration of node %s is %s: add %s to it, so that the disk is opened after a restart, and retry",
			c.Node.Name, strings.Join(c.Node.Disks, ", "), req.Folder)
	}
	dir := c.Node.Disks[at]
	b.cfg.Disks.Retain(c.Node.Disks)
	current, err := b.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return api.Disk{}, err
	}
	own := disk.RegisteredOn(current, cluster.NodeID(b.cfg.Conf.Node.Name))
	as := b.cfg.Conf
	as.Node.Classes = c.Node.Classes
	d, err := b.cfg.Disks.Add(as, dir, req.Replaces, own)
	if err != nil {
		return api.Disk{}, err
	}
	_, before := own[d.HexUUID()]
	if err := d.Failed(); err != nil {
		return api.Disk{}, fmt.Errorf("the disk in %s has failed (%w): use another directory, or restart the node with an empty disk there and run `hawser disk replace`", dir, err)
	}
	for ctx.Err() == nil { // the cluster assigns its id within a heartbeat or two
		if r, err := b.cfg.Member.Registry(); err == nil {
			if record, ok := r.StoreByUUID(d.UUID()); ok {
				if _, served := b.cfg.Disks.Server.Local(record.ID); served {
					return api.Disk{Folder: dir, Store: record.ID, Before: before}, nil
				}
			}
		}
		wait.Sleep(ctx, 50*time.Millisecond)
	}
	return api.Disk{}, cluster.EAGAIN.Errorf("the disk is open, but the cluster has not assigned its store id yet: see `hawser status`")
}
