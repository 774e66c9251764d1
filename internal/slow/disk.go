package slow

import (
	"cmp"
	"sync"
	"time"
)

const (
	// A disk is busy if its operations wait although it moves busyDiskRate bytes a second. A
	// saturated hard disk does more than that.
	busyDiskRate = 32 << 20
	// seekBytes is about what a hard disk transfers in the time of a seek. An operation counts that much beside
	// its size. Towards busyDiskRate, writes count only by size, because they share their syncs.
	seekBytes = 1 << 20
	// waited is the time from which an operation has waited for the disk. Shorter ones may come from a cache.
	waited = 20 * time.Millisecond
)

// A Disk measures the disk of a store. The zero value is ready for concurrent use.
type Disk struct {
	mu            sync.Mutex
	reads, writes mean
	work          int64 // bytes of the operations that have waited, since the last Roll
	rate          int64 // a moving average of work
	service       serviceTime
}

// A mean is the mean time of the operations in the last interval that had any.
type mean struct {
	sum, last time.Duration
	count     int
}

func (m *mean) roll() {
	if m.count > 0 {
		*m = mean{last: m.sum / time.Duration(m.count)}
	}
}

// A serviceTime is the time for which a disk had work, divided by the operations that it completed. Unlike
// the time of an operation, it does not grow with the disk's queue. It counts only operations that have waited.
type serviceTime struct {
	// These are sums in which earlier intervals weigh less. A large operation counts as several.
	worked     time.Duration
	operations float64
	// from and until bound the latest stretch of time that worked includes.
	from, until time.Time
	earlier     time.Time // the end of the stretch before it

	last time.Duration // at the last roll
}

// add records an operation that has just completed.
func (s *serviceTime) add(took time.Duration, bytes int64) {
	now := time.Now()
	began := now.Add(-took)
	if began.Before(s.earlier) {
		began = s.earlier
	}
	switch {
	case began.After(s.until): // the disk was idle
		s.earlier, s.from, s.until = s.until, began, began
	case began.Before(s.from): // later operations have overtaken this one
		s.worked += s.from.Sub(began)
		s.from = began
	}
	s.worked += now.Sub(s.until)
	s.until = now
	s.operations += 1 + float64(bytes)/seekBytes
}

func (s *serviceTime) roll() {
	if s.operations >= 1 {
		s.last = time.Duration(float64(s.worked) / s.operations)
	}
	s.worked /= 2
	s.operations /= 2
}

// Read records a completed read of some bytes.
func (d *Disk) Read(took time.Duration, bytes int64) {
	d.record(&d.reads, took, bytes, seekBytes+bytes)
}

// Wrote records a completed write of some bytes, with its sync.
func (d *Disk) Wrote(took time.Duration, bytes int64) { d.record(&d.writes, took, bytes, bytes) }

func (d *Disk) record(m *mean, took time.Duration, bytes, work int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m.sum += took
	m.count++
	if took >= waited {
		d.work += work
		d.service.add(took, bytes)
	}
}

// Roll ends an Interval.
func (d *Disk) Roll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads.roll()
	d.writes.roll()
	d.service.roll()
	d.rate, d.work = (3*d.rate+d.work)/4, 0
}

// Sample returns the state at the last Roll.
func (d *Disk) Sample() Sample {
	d.mu.Lock()
	defer d.mu.Unlock()
	took := max(d.reads.last, d.writes.last)
	service := min(took, cmp.Or(d.service.last, took))
	return Sample{Time: took, Service: service, Busy: d.rate >= busyDiskRate}
}
