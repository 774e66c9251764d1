package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
)

// ErrNotListed accompanies objstore.ErrDenied if the remote refuses to list a volume's objects.
var ErrNotListed = errors.New("cannot list the volume's objects")

// A Collector deletes the objects of one volume from one remote.
type Collector struct {
	Volume Volume // Purge does not use it
	Remote cluster.RemoteID
	Store  objstore.Store
	Prefix Prefix
}

// Collect deletes the objects that entered the delete queue before a time. One that the
// remote refuses to delete stays queued, and does not stop the others.
func (c Collector) Collect(ctx context.Context, before cluster.Time) (refused error) {
	for after := cluster.BlobID(0); ; {
		queue := c.Volume.View().ObjectGarbage(c.Remote, after, page)
		if len(queue) == 0 {
			return refused
		}
		var ids []cluster.BlobID
		for _, g := range queue {
			if after = g.Blob; g.Time <= before {
				ids = append(ids, g.Blob)
			}
		}
		ids, err := c.deleteUnused(ctx, ids)
		if len(ids) > 0 {
			err = cmp.Or(c.Volume.Commit(ctx, volume.ObjectsDeleted{Remote: c.Remote, Blobs: ids}), err)
		}
		if err = cmp.Or(ctx.Err(), err); err != nil && !isRefusal(err) {
			return err
		}
		refused = cmp.Or(refused, dropRetained(err))
	}
}

// Sweep lists the volume's objects and deletes those of uploads that can no longer be committed.
// In a versioned bucket, it also frees the old versions of unused objects.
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
		ids, err := c.delete(ctx, ids)
		n += len(ids)
		return err
	})
	return n, err
}

// isRefusal reports whether an error may concern only some objects, such as locked ones.
func isRefusal(err error) bool {
	return errors.Is(err, objstore.ErrDenied) || errors.Is(err, objstore.ErrRetained)
}

// list passes fn the ids of the objects, and then of those that are left only as old versions.
// It goes on after fn has met a refusal.
func (c Collector) list(ctx context.Context, fn func([]cluster.BlobID) error) (refused error) {
	visit := func(keys []string) error {
		var ids []cluster.BlobID
		for _, key := range keys {
			if id, ok := c.Prefix.parse(key); ok {
				ids = append(ids, id)
			}
		}
		return fn(ids)
	}
	for page, err := range objstore.Pages(ctx, c.Store, string(c.Prefix), objstore.Position{}) {
		if errors.Is(err, objstore.ErrDenied) {
			return fmt.Errorf("%w: %w", ErrNotListed, err)
		} else if err != nil {
			return err
		}
		var keys []string
		for _, o := range page.Objects {
			keys = append(keys, o.Key)
		}
		if err = visit(keys); err != nil && !isRefusal(err) {
			return err
		}
		refused = cmp.Or(refused, dropRetained(err))
	}
	store, more := c.Store.(objstore.Versioned)
	for after := ""; more; more = after != "" {
		keys, next, err := store.Deleted(ctx, string(c.Prefix), after)
		if err == nil {
			err = visit(keys)
		}
		if after = next; errors.Is(err, objstore.ErrRetained) { // each further attempt would add a delete marker
			break
		} else if err != nil {
			return err
		}
	}
	return refused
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
	return c.delete(ctx, c.unused(ids))
}

// delete returns the ids whose objects are gone, also with an error. It tries all of them
// unless the remote is unavailable.
func (c Collector) delete(ctx context.Context, ids []cluster.BlobID) (gone []cluster.BlobID, refused error) {
	var mu sync.Mutex
	var retained error
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(Parallel)
	for _, id := range ids {
		g.Go(func() error {
			err := objstore.Erase(ctx, c.Store, c.Prefix.key(id))
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil || errors.Is(err, objstore.ErrRetained):
				gone, retained = append(gone, id), cmp.Or(retained, err)
			case isRefusal(err):
				refused = cmp.Or(refused, err)
			default:
				return err
			}
			return nil
		})
	}
	err := g.Wait()
	slices.Sort(gone)
	return gone, cmp.Or(err, refused, retained)
}

// dropRetained ignores the refusal to free old versions, which `hawser remote check` reports.
func dropRetained(err error) error {
	if errors.Is(err, objstore.ErrRetained) {
		return nil
	}
	return err
}
