package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/memlimit"
	"github.com/hawserfs/hawser/internal/stall"
)

// A Disk is a store with its disk class, device and error tracker.
type Disk struct {
	*segment.Store
	Class  cluster.DiskClass
	Device member.StoreDevice

	tracker  *errorTracker
	path     *pathWatch
	progress *segment.Progress
}

// Open opens the store in a directory. It returns segment.ErrNoStore if there is none.
func Open(c conf.Config, dir string, log *slog.Logger) (Disk, error) {
	return open(func() *conf.Config { return &c }, nil, dir, log, new(segment.Progress), false)
}

func open(settings func() *conf.Config, fsys vfs.FS, dir string, log *slog.Logger, progress *segment.Progress, create bool) (Disk, error) {
	c, w := settings(), &errorTracker{log: log, settings: settings}
	path := new(pathWatch)
	reopened := func() {
		if fsys == nil {
			path.expect(dir) // the disk may have returned as another device
		}
		if r := w.scrub.Load(); r != nil {
			r.Recount()
		}
	}
	s, err := segment.Open(dir, segment.Options{
		SegmentSize: int64(c.Store.SegmentSize), Reserve: uint64(c.Store.Reserve), Logger: log.With("disk", dir),
		FS: fsys, Damaged: w.damaged, MustExist: !create, Timeout: c.Health.DiskTimeout, HoldDown: holdDown, Reopened: reopened,
		IndexCache: indexCacheSize(memlimit.Bytes(), len(c.Node.Disks)), Progress: progress,
	})
	if err != nil {
		return Disk{}, err
	}
	w.store.Store(s)
	d := Disk{Store: s, Class: ClassOf(*settings(), dir), tracker: w, path: path, progress: progress}
	s.SetDiskClass(d.Class)
	if fsys == nil {
		d.Device = detectDevice(sysDevices, dir)
		path.expect(dir)
	}
	return d, nil
}

// Find returns the index of the disk whose store is in dir, or -1.
func Find(all []Disk, dir string) int {
	return slices.IndexFunc(all, func(d Disk) bool { return SameDir(d.Dir(), dir) })
}

// CloseAll closes the stores of disks. It does not wait for one that hangs.
func CloseAll(all []Disk) error {
	var faults []error
	for _, d := range all {
		faults = append(faults, d.closeUnlessHung())
	}
	return errors.Join(faults...)
}

func (d Disk) closeUnlessHung() error {
	closed := make(chan error, 1)
	go func() { closed <- d.Close() }()
	for {
		select {
		case err := <-closed:
			return err
		case <-time.After(time.Second):
		}
		if err := d.Unresponsive(); errors.Is(err, stall.ErrStalled) {
			return fmt.Errorf("gave up closing disk %s: %w", d.Dir(), err)
		}
	}
}

// condition returns what heartbeats say about the store beyond its usage. It looks for a failure first,
// because a store begins a census before its failure ends.
func (d Disk) condition() (c member.StoreCondition, failed bool) {
	if d.Failed() != nil {
		return c, true
	}
	if err := d.Unresponsive(); err != nil {
		c.Unresponsive = err.Error()
	}
	r := d.tracker.scrub.Load()
	c.Unverified = r == nil || r.Counting()
	c.Incomplete = r != nil && r.Completeness() == scrub.Incomplete
	return c, false
}

// ScrubbedBy sets the scrubber that rechecks the copies that are found to be corrupt.
func (d Disk) ScrubbedBy(r *scrub.Runner) { d.tracker.scrub.Store(r) }

// Damaged records a corrupt copy, as the store does when it finds one. The scrubber rechecks the
// copy, and too many of them take the disk out of service.
func (d Disk) Damaged(key cluster.BlobKey, err error) { d.tracker.damaged(key, err) }
