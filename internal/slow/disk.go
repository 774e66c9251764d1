package slow

import (
	"sync"
	"time"
)

const (
	// A disk is busy if its operations wait although it moves busyDiskRate bytes a second. A
	// saturated hard disk does more than that.
	busyDiskRate = 32 << 20
	// seekBytes is what a read counts beside its size. Writes count only by size, because they share their syncs.
	seekBytes = 512 << 10
	// waited is the time from which an operation has waited for the disk. Shorter ones may come from a cache.
	waited = 20 * time.Millisecond
)

// A Disk measures the disk of a store. The zero value is ready for concurrent use.
type Disk struct {
	mu            sync.Mutex
	reads, writes mean
	work          int64 // bytes of the operations that have waited, since the last Roll
	rate          int64 // a moving average of work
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

// Read records a completed read of some bytes.
func (d *Disk) Read(took time.Duration, bytes int64) { d.record(&d.reads, took, seekBytes+bytes) }

// Wrote records a completed write of some bytes, with its sync.
func (d *Disk) Wrote(took time.Duration, bytes int64) { d.record(&d.writes, took, bytes) }

func (d *Disk) record(m *mean, took time.Duration, bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m.sum += took
	m.count++
	if took >= waited {
		d.work += bytes
	}
}

// Roll ends an Interval.
func (d *Disk) Roll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads.roll()
	d.writes.roll()
	d.rate, d.work = (3*d.rate+d.work)/4, 0
}

// Sample returns the state at the last Roll.
func (d *Disk) Sample() Sample {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Sample{Time: max(d.reads.last, d.writes.last), Busy: d.rate >= busyDiskRate}
}
