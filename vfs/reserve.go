package vfs

import (
	"math"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ReserveFS is the part of FS that sets space aside.
type ReserveFS interface {
	// Reserve is like Allocate, and also charges the holes in the range to the file's
	// quotas and to the free space.
	Reserve(r *Request, f File, off, n uint64) error
}

// Reserve implements ReserveFS.
func (s *System) Reserve(r *Request, f File, off, n uint64) error {
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	before, done, err := c.resume(volume.KindPunch)
	if done {
		return err
	}
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return err
	}
	a, err := m.inodes.get(r, f)
	if err != nil {
		return err
	}
	if before.More && before.Done > off {
		n = min(n, before.Done-off)
	}
	if err := m.admission.reservation(r, &a, off, n); err != nil {
		return err
	}
	if err := m.steps.begin(r, f.Ino); err != nil {
		return err
	}
	defer m.steps.end(f.Ino)
	p := volume.Punch{Ino: f.Ino, Off: off, Len: n, Extend: true, Reserve: true, Capacity: math.MaxUint64}
	own := m.View.Reserved(a.Class.Disk)
	if total, _, avail := s.space.available(m.ID, a.Class); total > 0 {
		p.Capacity = own + volume.Footprint(a.Class, min(avail, volume.MaxReserved))
	}
	return c.punch(p, killFor(&r.cred, &a))
}

// A spaceLedger subtracts the reservations of all volumes from the free space. It caches their
// sums, so that a write need not read every volume.
type spaceLedger struct {
	cfg    *Config
	mounts *atomic.Pointer[map[VolumeID]*mount]

	version atomic.Uint64 // incremented after any reservation has changed
	sums    atomic.Pointer[reservedSums]
}

type reservedSums struct {
	version   uint64
	mounts    *map[VolumeID]*mount
	footprint [cluster.DiskClasses]uint64
}

// available is Space.Capacity less the reservations. The total is 0 if it is unknown.
func (l *spaceLedger) available(id VolumeID, class cluster.Class) (total, free, avail uint64) {
	total, free, avail = l.cfg.Space.Capacity(id, class)
	reserved := l.reservedBytes(class)
	return total, free - min(free, reserved), avail - min(avail, reserved)
}

// reservedBytes returns how many bytes of files of a class the reservations displace.
func (l *spaceLedger) reservedBytes(class cluster.Class) uint64 {
	const unit = 1 << 20
	return uint64(float64(l.reservedFor(class.Disk)) * unit / float64(max(unit, volume.Footprint(class, unit))))
}

// reservedAway reports whether writing n bytes would take space from reservations.
func (l *spaceLedger) reservedAway(id VolumeID, class cluster.Class, n uint64) bool {
	if l.reservedFor(class.Disk) == 0 {
		return false
	}
	total, _, avail := l.available(id, class)
	return total > 0 && n > avail
}

// reservedFor returns the footprint of all reservations that may use the disks of a class.
func (l *spaceLedger) reservedFor(disk cluster.DiskClass) (n uint64) {
	sums := l.sums.Load()
	if version, mounts := l.version.Load(), l.mounts.Load(); sums == nil || sums.version != version || sums.mounts != mounts {
		sums = &reservedSums{version: version, mounts: mounts}
		for _, m := range *mounts {
			for d := range cluster.DiskClass(cluster.DiskClasses) {
				sums.footprint[d] += m.View.Reserved(d)
			}
		}
		l.sums.Store(sums)
	}
	for d := range cluster.DiskClass(cluster.DiskClasses) {
		if d.Suits(disk) || disk.Suits(d) {
			n += sums.footprint[d]
		}
	}
	return n
}
