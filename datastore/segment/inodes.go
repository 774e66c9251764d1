package segment

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// A file system without free inodes reports ENOSPC although it has space. A store there cannot create
// segments or flush its index, and deleting blobs does not help. It therefore counts as unresponsive,
// so that writers use other stores, and not as full, which would make their writes fail.

var errNoInodes = errors.New("its file system has no free inodes")

// createProbeFile exists only during probeCreate.
const createProbeFile = "probe.new"

// probeCreate creates and removes a file.
func (s *Store) probeCreate() error {
	path := s.fs.PathJoin(s.dir, createProbeFile)
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), s.fs.Remove(path))
}

// lacksInodes reports whether the error of creating a file is a lack of inodes, and not of bytes.
func (s *Store) lacksInodes(err error) bool {
	if !s.writes.watched || !outOfSpace(err) {
		return false
	}
	usage, usageErr := s.fs.GetDiskUsage(s.dir)
	return usageErr == nil && usage.AvailBytes >= uint64(s.segSize)
}

// checkInodes notices a lack of inodes before a write does, and notices its end.
func (s *Store) checkInodes() {
	if s.noInodes() || s.writes.watched && s.inodesUsedUp() {
		s.setNoInodes(s.lacksInodes(s.probeCreate()))
	}
}

// inodesUsedUp reports whether the file system says that it has no free inodes. One without a limit reports no total.
func (s *Store) inodesUsedUp() bool {
	var stat unix.Statfs_t
	return s.opts.FS == vfs.Default && unix.Statfs(s.dir, &stat) == nil && stat.Files > 0 && stat.Ffree == 0
}

func (s *Store) noInodes() bool { return s.health.Load().noInodes }

func (s *Store) setNoInodes(lacking bool) {
	s.changeHealth(func(h *health) { h.noInodes = lacking })
}

// inodeFault returns errNoInodes while the store cannot create files, or nil.
func (s *Store) inodeFault() error {
	if s.noInodes() {
		return errNoInodes
	}
	return nil
}
