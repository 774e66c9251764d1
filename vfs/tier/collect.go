package tier

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
)

// A Collector deletes the objects of one volume from one remote.
type Collector struct {
	Volume Volume // Purge does not use it
	Remote cluster.RemoteID
	Store  objstore.Store
	Prefix Prefix
}

// Collect deletes the objects that entered the delete queue before a time.
func (c Collector) Collect(ctx context.Context, before cluster.Time) error {
	for after := cluster.BlobID(0); ; {
		queue := c.Volume.View().ObjectGarbage(c.Remote, after, page)
		if len(queue) == 0 {
			return nil
		}
		var ids []cluster.BlobID
		for _, g := range queue {
			if after = g.Blob; g.Time <= before {
				ids = append(ids, g.Blob)
			}
		}
		ids, err := c.deleteUnused(ctx, ids)
		if err == nil && len(ids) > 0 {
			err = c.Volume.Commit(ctx, volume.ObjectsDeleted{Remote: c.Remote, Blobs: ids})
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
}

// Sweep lists the volume's objects and deletes those of uploads that can no longer be committed.
func (c Collector) Sweep(ctx context.Context) error {
	queued := func(id cluster.BlobID) bool { // readers may still need it
		next := c.Volume.View().ObjectGarbage(c.Remote, id-1, 1)
		return len(next) > 0 && next[0].Blob == id
	}
	return c.list(ctx, func(ids []cluster.BlobID) error {
		_, err := c.deleteUnused(ctx, slices.DeleteFunc(c.unused(ids), queued))
		return err
	})
}

// Purge deletes all objects of a purged volume, and returns their number.
func (c Collector) Purge(ctx context.Context) (n int, err error) {
	err = c.list(ctx, func(ids []cluster.BlobID) error {
		n += len(ids)
		return c.delete(ctx, ids)
	})
	return n, err
}

func (c Collector) list(ctx context.Context, fn func([]cluster.BlobID) error) error {
	for after := ""; ; {
		objects, more, err := c.Store.List(ctx, string(c.Prefix), after, objstore.MaxPage)
		if err != nil {
			return err
		}
		var ids []cluster.BlobID
		for _, o := range objects {
			after = o.Key
			if id, ok := c.Prefix.parse(o.Key); ok {
				ids = append(ids, id)
			}
		}
		if err := fn(ids); err != nil || !more {
			return err
		}
	}
}

func (c Collector) unused(ids []cluster.BlobID) []cluster.BlobID {
	view := c.Volume.View()
	return slices.DeleteFunc(ids, func(id cluster.BlobID) bool { return !view.Deletable(id) })
}

// deleteUnused deletes and returns the objects that are unused both before and after a read
// index. One look is not enough: a replica that closes during it appears to be empty.
func (c Collector) deleteUnused(ctx context.Context, ids []cluster.BlobID) ([]cluster.BlobID, error) {
	if ids = c.unused(ids); len(ids) == 0 {
		return nil, nil
	}
	if err := c.Volume.Sync(ctx); err != nil {
		return nil, err
	}
	ids = c.unused(ids)
	return ids, c.delete(ctx, ids)
}

func (c Collector) delete(ctx context.Context, ids []cluster.BlobID) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(Parallel)
	for _, id := range ids {
		g.Go(func() error { return c.Store.Delete(ctx, c.Prefix.key(id)) })
	}
	return g.Wait()
}
