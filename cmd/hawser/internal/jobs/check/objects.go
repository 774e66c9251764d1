package check

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/tier"
)

// objectProgress is how many remote blobs lie between two progress reports.
const objectProgress = 10_000

// remotes verifies the blobs that a volume keeps in object storage.
func (c *Checker) remotes(ctx context.Context, v Volume) {
	for _, u := range v.At.RemoteUsage() {
		if u.Offloaded+u.Imported == 0 {
			continue
		}
		if err := c.remote(ctx, v, u.Remote); err != nil && ctx.Err() == nil {
			c.mu.Lock()
			c.sum.SkippedRemotes = append(c.sum.SkippedRemotes, fmt.Sprintf("the remote blobs of volume %s: %v", v.Name, err))
			c.mu.Unlock()
		}
	}
}

// remote stops at the first failure that is not the fault of an object.
func (c *Checker) remote(ctx context.Context, v Volume, remote cluster.RemoteID) error {
	if c.Remotes == nil {
		return errors.New("an offline check does not contact remotes")
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(tier.Parallel)
	var last volume.ObjectSource
	var count uint64
	v.At.Objects(remote, func(id cluster.BlobID, o volume.Object) bool {
		if count++; count%objectProgress == 0 {
			c.progress("volume %s: verified %d remote blobs", v.Name, count)
		}
		if c.req.Data || o.ObjectSource != last { // an imported object has many blobs
			g.Go(func() error { return c.object(ctx, v, id, &o) })
		}
		last = o.ObjectSource
		return ctx.Err() == nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.RemoteBlobs += count
	return nil
}

func (c *Checker) object(ctx context.Context, v Volume, id cluster.BlobID, o *volume.Object) error {
	fault := tier.Reader{Open: c.Remotes}.Verify(ctx, o, c.req.Data)
	if !tier.Damaged(fault) {
		return fault
	}
	now, err := v.Fresh()
	if b, used := now.StoredBlob(id); err == nil && used {
		owners, _ := now.Owners(&b)
		if o.Imported() && len(owners) == 1 && unlinked(now, owners[0]) {
			return nil // a refresh has replaced the file
		}
		c.problem("volume %s: remote blob %v of inodes %v is unreadable: %v", v.Name, b.ID, owners[:min(len(owners), 8)], fault)
	}
	return err
}

func unlinked(v volume.View, ino cluster.Ino) bool {
	a, ok := v.Inode(ino)
	return ok && a.Nlink == 0
}
