package vfs

import (
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/leaseclock"
)

// An instant is a reading of the lease clock and of the time of day.
type instant struct {
	lease time.Duration
	wall  cluster.Time
}

func (c *Config) instant() instant { return instant{leaseclock.Now(), c.Now()} }

// A syncPoint says how recent the local replica is known to be: it has applied every
// change that completed before that instant. The zero value is infinitely old.
type syncPoint struct{ lease, wall atomic.Int64 }

// set records that the replica has applied a read index which was requested after at.
// Concurrent calls may leave the older instant, which is safe.
func (p *syncPoint) set(at instant) {
	p.lease.Store(int64(at.lease))
	p.wall.Store(int64(at.wall))
}

// within reports whether the point is at most age old at now. The lease clock decides
// this. A step of the time of day also ends it, because that may be the only sign of a
// pause that a hypervisor hid from the other clocks.
func (p *syncPoint) within(age time.Duration, now instant) bool {
	lease, wall := time.Duration(p.lease.Load()), time.Duration(int64(now.wall)-p.wall.Load())
	return lease != 0 && now.lease-lease <= age && wall.Abs() <= age
}

// after reports whether the point is later than a time of the lease clock.
func (p *syncPoint) after(t time.Duration) bool { return time.Duration(p.lease.Load()) > t }
