// Package check verifies volumes, in a running cluster or on stopped nodes. It first checks that
// a volume's metadata is consistent, then compares each store's copies with that metadata, and
// optionally reads all data.
package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/tier"
)

// A Checker verifies each volume's metadata, and then the stores' contents against it.
type Checker struct {
	// Remotes may be set before the first call. If it is nil, remote blobs are reported as not
	// checked.
	Remotes tier.Opener
	// Disks may be set likewise. Without them, only the losses that a volume has recorded are found.
	Disks []member.StoreView

	req    Request
	report func(Event)
	stores Stores

	mu  sync.Mutex // guards sum and serializes report
	sum Summary

	decoded atomic.Uint64 // erasure-coded blobs that have been read
}

// New returns a Checker that passes each problem and its progress to report. The calls are
// serialized.
func New(req Request, stores Stores, report func(Event)) *Checker {
	return &Checker{req: req, report: report, stores: stores}
}

// Stores gives a Checker access to the stores.
type Stores interface {
	// All returns the known stores.
	All() []cluster.StoreID
	// Reachable reports whether a store can be read.
	Reachable(cluster.StoreID) bool
	// Lost reports whether an error means that the store has become unreachable.
	Lost(error) bool
	// List returns up to n of a store's copies of a group's blobs, in key order, starting after
	// the given key.
	List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error)
	// Read reads a whole copy of n bytes and verifies its checksums.
	Read(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, n uint32) error
	// Fetch is like Read, but stores the copy, which has len(dst) bytes, in dst.
	Fetch(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error
}

// readers is how many copies of a store are read at a time.
const readers = 4

// Summary returns the counts so far.
func (c *Checker) Summary() Summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

func (c *Checker) problem(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.Problems++
	c.report(Event{Problem: fmt.Sprintf(format, args...)})
}

func (c *Checker) progress(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report(Event{Progress: fmt.Sprintf(format, args...)})
}

// skip records that a store was not checked completely.
func (c *Checker) skip(volume string, id cluster.StoreID, why string) {
	c.progress("volume %s: disk %d %s", volume, id, why)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.sum.Skipped, id) {
		c.sum.Skipped = append(c.sum.Skipped, id)
		slices.Sort(c.sum.Skipped)
	}
}

// A Volume is a volume to verify.
type Volume struct {
	ID   cluster.VolumeID
	Name string
	// At is a fixed snapshot of its state.
	At volume.View
	// Fresh returns the latest state. An apparent problem is checked against it again, because
	// the volume may be in use.
	Fresh func() (volume.View, error)
}

// Volume verifies one volume and reports its problems. An error means that the check could not
// continue.
func (c *Checker) Volume(ctx context.Context, v Volume) error {
	if c.req.Lost {
		return c.lostFiles(ctx, v)
	}
	result := c.metadata(ctx, v)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if result.Problems == 0 { // the search cannot read damaged records
		if err := c.lostFiles(ctx, v); err != nil {
			return err
		}
	}
	c.mu.Lock()
	c.sum.Volumes++
	c.sum.Inodes += result.Inodes
	c.sum.Blobs += result.Blobs
	c.mu.Unlock()
	sets := map[cluster.StoreID][]volume.ReplicaSet{}
	for _, id := range c.stores.All() {
		sets[id] = nil // a store in no replica set may still hold copies
	}
	for _, s := range v.At.ReplicaSets() {
		for _, m := range s.Members {
			sets[m] = append(sets[m], s)
		}
	}
	defer c.showCopies(v, result.Blobs)()
	whole := ctx
	g, ctx := errgroup.WithContext(ctx)
	for id, sets := range sets {
		if !c.stores.Reachable(id) {
			// An empty set may still name a store that was removed.
			if slices.ContainsFunc(sets, func(s volume.ReplicaSet) bool { return v.At.HasBlobs(s.ID) }) {
				c.skip(v.Name, id, "is not reachable; skipping its copies")
			}
			continue
		}
		g.Go(func() error {
			err := c.store(ctx, v, id, sets)
			switch {
			case err == nil:
				c.progress("volume %s: disk %d is verified", v.Name, id)
			case ctx.Err() == nil && c.stores.Lost(err):
				c.skip(v.Name, id, fmt.Sprintf("stopped responding (%v); skipping its remaining copies", err))
			case ctx.Err() == nil:
				c.problem("volume %s: failed to finish checking disk %d: %v", v.Name, id, err)
			default:
				return ctx.Err()
			}
			return nil
		})
	}
	g.Go(func() error {
		c.remotes(ctx, v)
		return ctx.Err()
	})
	if err := g.Wait(); err != nil || !c.req.Data {
		return err
	}
	return c.coded(whole, v)
}

// progressEvery is the interval between the reports of a long stage.
const progressEvery = 10 * time.Second

// repeatedly calls report at intervals, until stop is called.
func repeatedly(report func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, progressEvery) {
			report()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// metadata verifies a volume's state machine.
func (c *Checker) metadata(ctx context.Context, v Volume) volume.CheckResult {
	c.progress("volume %s: verifying the state machine", v.Name)
	reader := untilDone{Reader: v.At.Reader, ctx: ctx, records: new(atomic.Uint64)}
	stage, stop := 0, func() {}
	defer func() { stop() }()
	begin := func(subject string) {
		stop()
		stage++
		stop = repeatedly(func() {
			c.progress("volume %s: verifying %s (stage %d of %d), %d records read", v.Name, subject, stage, volume.CheckStages, reader.records.Load())
		})
	}
	report := func(p volume.Problem) {
		if ctx.Err() == nil { // after a cancellation, the truncated scans look like missing records
			c.problem("volume %s: %s", v.Name, p)
		}
	}
	return volume.CheckInStages(volume.View{Reader: reader}, report, begin)
}

// showCopies reports the progress of checking a volume's stores, until stop is called.
func (c *Checker) showCopies(v Volume, blobs uint64) (stop func()) {
	before := c.Summary().Copies
	c.decoded.Store(0)
	return repeatedly(func() {
		if n := c.decoded.Load(); n > 0 {
			c.progress("volume %s: read %d erasure-coded blobs, of %d blobs in all", v.Name, n, blobs)
		} else {
			c.progress("volume %s: checked %d copies of its %d blobs", v.Name, c.Summary().Copies-before, blobs)
		}
	})
}

// untilDone is a Reader whose scans count their records, and stop when ctx ends.
type untilDone struct {
	fsm.Reader
	ctx     context.Context
	records *atomic.Uint64
}

// Ascend implements fsm.Reader.
func (r untilDone) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	if r.ctx.Err() != nil {
		return
	}
	r.Reader.Ascend(lower, upper, func(key, value []byte) bool {
		n := r.records.Add(1)
		return (n%256 != 0 || r.ctx.Err() == nil) && fn(key, value)
	})
}

// store merges the copies that a store should have with those that it has. Both are ordered by
// key rather than blob, because a store that rejoined a set at another position has two shards
// of a blob until the old one is deleted.
func (c *Checker) store(ctx context.Context, v Volume, id cluster.StoreID, sets []volume.ReplicaSet) (err error) {
	reads, readCtx := errgroup.WithContext(ctx)
	reads.SetLimit(readers)
	defer func() { err = errors.Join(err, reads.Wait()) }()
	expect := newExpected(v.At, sets)
	held := &heldBlobs{list: func(after cluster.BlobKey, n int) ([]segment.Info, error) {
		return c.stores.List(ctx, id, v.ID, after, n)
	}, after: cluster.BlobKey{Group: v.ID}}
	// Unexpected copies are classified in batches.
	var unexpected []cluster.BlobKey
	var failed error
	judge := func() {
		failed = errors.Join(failed, c.judge(v, id, unexpected))
		unexpected = unexpected[:0]
	}
	pass := func(key cluster.BlobKey) {
		if unexpected = append(unexpected, key); len(unexpected) == walkPage {
			judge()
		}
	}
	for failed == nil && readCtx.Err() == nil {
		blob, set, more := expect.next()
		if !more {
			break
		}
		want, ok := adapter.Want(v.At, v.ID, id, blob)
		if !ok {
			continue // it is stranded, or volume.Check has reported it
		}
		info, there, err := held.find(want.Key, pass)
		if err != nil {
			return err
		}
		c.mu.Lock()
		c.sum.Copies++
		c.mu.Unlock()
		complain := func(format string, args ...any) {
			if now, err := v.Fresh(); err == nil {
				if now, still := adapter.Want(now, v.ID, id, blob); !still || !slices.Equal(now.Members, want.Members) || now.Key != want.Key {
					return // freed or moved meanwhile
				}
			}
			c.problem("volume %s: blob %v in replica set %d: disk %d %s", v.Name, blob, set, id, fmt.Sprintf(format, args...))
		}
		switch {
		case !there:
			complain("has no copy")
		case info.Len != want.Len || !want.Coded && info.CRC != want.CRC:
			complain("has a copy of %d bytes with checksum %08x, but the metadata records %d bytes with %08x", info.Len, info.CRC, want.Len, want.CRC)
		case c.req.Data && !want.Coded: // coded reads the shards later, a whole blob at a time
			reads.Go(func() error {
				err := c.stores.Read(readCtx, id, info.Key, want.Len)
				switch {
				case err == nil:
				case readCtx.Err() != nil || c.stores.Lost(err):
					return err
				default:
					complain("has an unreadable copy: %v", err)
				}
				return nil
			})
		}
	}
	_, _, err = held.find(cluster.BlobKey{Group: v.ID, Blob: ^cluster.BlobID(0), Shard: ^uint8(0)}, pass)
	judge()
	return errors.Join(err, failed)
}

// judge classifies a store's unexpected copies by the latest state. A copy is unused if no file
// refers to its blob, and misplaced if the blob has moved or another shard belongs here. Copies
// written since the snapshot are not counted.
func (c *Checker) judge(v Volume, id cluster.StoreID, keys []cluster.BlobKey) error {
	if len(keys) == 0 {
		return nil
	}
	now, err := v.Fresh()
	if err != nil {
		return err
	}
	var unused, misplaced uint64
	for _, key := range keys {
		if now.Deletable(key.Blob) {
			unused++
		} else if b, used := now.StoredBlob(key.Blob); used && !b.Stranded {
			if want, ok := adapter.Want(now, v.ID, id, key.Blob); !ok || want.Key != key {
				misplaced++
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.Unused += unused
	c.sum.Misplaced += misplaced
	return nil
}
