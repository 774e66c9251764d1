package vfs

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// RemoteLimits are the rate limits that a node's jobs share for each remote. *remotes.Pool implements them.
type RemoteLimits interface {
	// Throttle charges n bytes that were fetched from a remote, and waits until its limit allows them.
	Throttle(ctx context.Context, remote cluster.RemoteID, n int) error
}

// Cache returns the cache of file data.
func (s *System) Cache() *blobcache.Cache { return s.cache }

// Warm preloads the frame of a blob at off, as blobcache.Cache.Warm does.
// It skips a blob that no file uses any more. It takes the turns of the ioqueue.User of ctx.
func (s *System) Warm(ctx context.Context, k blobcache.Key, off uint32, keep blobcache.Keep) error {
	m, err := s.mount(File{Volume: k.Group})
	if err != nil {
		return err
	}
	for range remaps {
		segs := []segment{{blob: k.Blob, blobOff: off}}
		if !locate(m.View, segs) || off >= segs[0].blobLen {
			return nil
		}
		var fetched int
		fetched, err = m.loader.warm(ctx, &segs[0], keep)
		// Waiting afterwards charges nothing for a cached frame, and delays no reader of this one.
		if o := segs[0].object; err == nil && o != nil && fetched > 0 {
			return s.cfg.Remotes.Throttle(ctx, o.Remote, fetched)
		}
		if !errors.Is(err, cluster.ENOBLOB) { // ENOBLOB means that it was moved or deleted meanwhile
			break
		}
	}
	return err
}

// warm preloads the frame at which a located segment starts, and returns how many bytes it has fetched.
func (l *blobLoader) warm(ctx context.Context, s *segment, keep blobcache.Keep) (fetched int, err error) {
	key, n := l.cacheKey(s.blob), min(s.blobLen-s.blobOff, blobcache.Frame)
	queue, cost, admitted := l.queues.of(l.origin(s)), ioqueue.Cost{Reads: 1, Bytes: int64(n)}, false
	admit := func() (err error) {
		if !admitted {
			err = queue.Enter(ctx, ioqueue.UserOf(ctx), cost)
			admitted = err == nil
		}
		return err
	}
	leave := func() {
		if admitted {
			queue.Leave(cost)
			admitted = false
		}
	}
	defer leave()
	// Clients wait for a frame in memory, so it must not exist while the job waits for its turn.
	if l.cfg.DiskCache == nil && !l.cache.Contains(key, s.blobOff, n) {
		if err := admit(); err != nil {
			return 0, err
		}
		if l.cache.Contains(key, s.blobOff, n) { // a client's load, which may need a turn in this queue
			leave()
		}
	}
	load := l.loadFunc(ioqueue.UserOf(ctx), s)
	err = l.cache.Warm(ctx, key, s.blobOff, n, keep, func(ctx context.Context, dst []byte, off uint32) error {
		if err := admit(); err != nil {
			return err
		}
		defer leave()
		fetched += len(dst)
		return load(ctx, dst, off)
	})
	return fetched, err
}

// Unpin makes a frame that Warm has pinned evictable again.
func (s *System) Unpin(ctx context.Context, k blobcache.Key, off uint32) error {
	m, err := s.mount(File{Volume: k.Group})
	if err != nil {
		return err
	}
	return s.cache.Unpin(ctx, m.cacheKey(k.Blob), off)
}
