// Package diskcache is the blob cache's tier on a local disk. Its contents are disposable:
// whatever goes wrong, a read falls back to the stores.
//
// # Invariants
//
// The cache returns a block only if its checksum matches (files.read). That checksum also covers
// the cluster id, the last recovery, the blob and the offset (checksums). No block outlasts a restore of the
// node to a time before the block was written (history.go).
package diskcache

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// entryMemory is the memory of an entry, with its share of the index and history.
	entryMemory = 400
	// maxBuffered bounds the bytes being read, and also those waiting to be written.
	maxBuffered = 32 << 20
	// minReadCharge is the least that a read counts against maxBuffered, which bounds the
	// threads that a hung disk can block. Reads take turns in the front-end's queue, which admits
	// half as much, so that their wait does not count against readTimeout.
	minReadCharge = maxBuffered / 128
	readTimeout   = 100 * time.Millisecond
	closeTimeout  = 2 * time.Second
)

// Config configures a Cache. All fields are required.
type Config struct {
	Dir         string
	NodeDir     string // holds the node's replicas
	Size        int64  // bytes on disk
	IndexMemory int64  // bytes
	Faults      *problem.Faults
	Logger      *slog.Logger
}

type entry = cacheindex.Entry[fileState]

type fileState struct {
	readable bool // false while the file is being written, and once it is known to be bad
}

// A Cache implements blobcache.Tier. One goroutine, the writer, makes all changes on disk
// and adds and removes all entries.
type Cache struct {
	cfg     Config
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	started sync.Once
	stopped chan struct{}
	store   storage
	jobs    chan func() // for the writer
	sizes   atomic.Pointer[sizes]
	resized wait.Signal // makes the writer adopt sizes

	reads, writes        breaker
	reading, queued      *semaphore.Weighted
	hits, misses, errors atomic.Uint64
	obsolete             []cacheindex.Range // files that the writer has yet to remove

	mu    sync.Mutex // never held during I/O
	index *cacheindex.Index[fileState]
}

// sizes are the current values of Config.Size and Config.IndexMemory.
type sizes struct{ disk, index int64 }

var _ blobcache.Tier = (*Cache)(nil)

// New returns a cache that misses until Start.
func New(cfg Config) *Cache {
	c := &Cache{
		cfg: cfg, stopped: make(chan struct{}), jobs: make(chan func(), maxBuffered/block), resized: wait.NewSignal(),
		reading: semaphore.NewWeighted(maxBuffered), queued: semaphore.NewWeighted(maxBuffered),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.sizes.Store(&sizes{cfg.Size, cfg.IndexMemory})
	c.reads.report = func(err error) { c.report("read", err) }
	c.writes.report = func(err error) { c.report("write", err) }
	c.index = cacheindex.New(cfg.Size, func(e *entry) { c.obsolete = append(c.obsolete, e.Range) })
	return c
}

// Start opens the directory in the background and deletes the data of other clusters.
// clusterID must change whenever blob ids may be reused. Only the first call has an effect.
func (c *Cache) Start(clusterID string) { c.start(newFiles(c.cfg, clusterID)) }

func (c *Cache) start(s storage) {
	c.started.Do(func() {
		c.store = s
		go c.run()
	})
}

// Resize changes Config.Size and Config.IndexMemory. What no longer fits is evicted in the background.
func (c *Cache) Resize(size, indexMemory int64) {
	c.sizes.Store(&sizes{size, indexMemory})
	c.resized.Notify()
}

// Close drops the queued writes and stops the writer. It does not wait for a hung disk.
func (c *Cache) Close() {
	c.cancel()
	c.started.Do(func() { close(c.stopped) })
	select {
	case <-c.stopped:
	case <-time.After(closeTimeout):
	}
}

// Usage implements blobcache.Tier.
func (c *Cache) Usage() blobcache.Usage {
	u := blobcache.Usage{Hits: c.hits.Load(), Misses: c.misses.Load(), Errors: c.errors.Load(), Limit: c.sizes.Load().disk}
	c.mu.Lock()
	defer c.mu.Unlock()
	u.Bytes, u.Pinned = c.index.Usage()
	return u
}

// report sets or clears a problem in the node's status.
func (c *Cache) report(action string, err error) {
	component := "cannot " + action + " cache.disk (reads fall back to the data disks)"
	if err == nil {
		if c.cfg.Faults.Set(component, "") {
			c.cfg.Logger.Info("disk cache recovered", event.Disk.Attr(), "action", action)
		}
	} else if errors.Is(err, errSlow) { // a burst of load can cause this, so it needs no operator
		c.cfg.Logger.Warn("disk cache is slow; bypassing it", event.Disk.Attr(), "dir", c.cfg.Dir, "err", err)
	} else if c.cfg.Faults.Set(component, err.Error()) {
		c.cfg.Logger.Warn("disk cache failed; will retry", event.Disk.Attr(), "action", action, "dir", c.cfg.Dir, "err", err)
	}
}

// newEntry charges at least the share of Size that the entry takes of IndexMemory.
func (c *Cache) newEntry(r cacheindex.Range) *entry {
	now := c.sizes.Load()
	least := now.disk/max(now.index/entryMemory, 1) + 1
	return &entry{Range: r, Cost: max(int64(blocks(fileSize(r)))*block, least)}
}

// covering returns the entry that contains r, or nil. The caller holds mu.
func (c *Cache) covering(r cacheindex.Range) *entry {
	if e := c.index.Find(r.Key, r.Off); e != nil && e.End >= r.End {
		return e
	}
	return nil
}

func rangeOf(k blobcache.Key, off uint32, n int) cacheindex.Range {
	return cacheindex.Range{Key: cacheindex.Key(k), Off: off, End: off + uint32(n)}
}
