// Package disk opens the disks of a node: the store in each one's folder, with the class that
// the disk has and a watch on how it wears.
package disk

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A Disk is a store and how it wears.
type Disk struct {
	*segment.Store
	Class cluster.DiskClass

	wear *wear
}

// Open opens the store in a directory. It returns segment.ErrNoStore if there is none.
func Open(c conf.Config, dir string, log *slog.Logger) (Disk, error) {
	return open(c, nil, dir, log, false)
}

func open(c conf.Config, fsys vfs.FS, dir string, log *slog.Logger, create bool) (Disk, error) {
	w := newWear(c.Scrub, log)
	s, err := segment.Open(dir, segment.Options{
		SegmentSize: int64(c.Store.SegmentSize), Reserve: uint64(c.Store.Reserve), Logger: log.With("disk", dir),
		FS: fsys, Damaged: w.damaged, MustExist: !create,
	})
	if err != nil {
		return Disk{}, err
	}
	w.store.Store(s)
	return Disk{Store: s, Class: ClassOf(c, dir), wear: w}, nil
}

// Find returns which of the disks has its store in a folder, -1 if none does.
func Find(all []Disk, dir string) int {
	return slices.IndexFunc(all, func(d Disk) bool { return SameDir(d.Dir(), dir) })
}

// CloseAll closes the stores of disks.
func CloseAll(all []Disk) error {
	var faults []error
	for _, d := range all {
		faults = append(faults, d.Close())
	}
	return errors.Join(faults...)
}

// ScrubbedBy says who looks at the copies on the disk that are found damaged.
func (d Disk) ScrubbedBy(r *scrub.Runner) { d.wear.scrub.Store(r) }

// Damaged notes that a copy was found damaged, as the store does by itself: the scrub
// looks at it, and with too many of them the disk is taken out of service.
func (d Disk) Damaged(key cluster.BlobKey, err error) { d.wear.damaged(key, err) }
