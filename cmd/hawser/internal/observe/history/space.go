// Package history records the usable space of the last weeks, forecasts when it will run out, and
// keeps that record and the node's recent activity in a local file.
//
// The record never uses the time of day, which can jump. Its times count from the start of the process.
//
// # Rare cases
//
// If the clock jumps forward while a node is stopped, the node takes the jump for downtime, and its
// history ages by that much.
package history

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

const (
	// Day is the unit of growth rates.
	Day = 24 * time.Hour
	// Keep is the age at which samples are dropped.
	Keep = 28 * Day
	// maxClasses limits the classes of one status. Space also keeps as many that no volume has at the moment.
	maxClasses = 8
)

// A Sample describes the space for files of one class. Its bytes count one copy of the files.
type Sample struct {
	At        time.Duration `json:"at_ns"` // since the start of the process; negative if an earlier process took it
	Capacity  uint64        `json:"capacity"`
	Available uint64        `json:"available"`
	// Growth is how much the use of the disks has grown during Watched, which is the time that the node
	// has been running since the previous sample. A disk that is added or lost is no growth.
	Growth  int64         `json:"growth"`
	Watched time.Duration `json:"watched_ns"`
}

// A Trend has the samples of a class, oldest first. It has at least one.
type Trend struct {
	Class   string   `json:"class"`
	Samples []Sample `json:"samples"`
}

// Last returns the newest sample.
func (t Trend) Last() Sample { return t.Samples[len(t.Samples)-1] }

// A series is a trend that is being recorded.
type series struct {
	Trend
	used map[cluster.StoreID]int64 // each disk's last report; nil until this process has taken a sample
}

// Space records a trend for each class that the volumes have. It is safe for concurrent use.
type Space struct {
	started time.Time

	mu     sync.Mutex
	series []*series // the most recently recorded first
}

// NewSpace returns an empty record.
func NewSpace() *Space { return &Space{started: time.Now()} }

// Record adds a sample for each class of the volumes in a status, and returns the trends of those classes.
func (s *Space) Record(st member.Status) (trends []Trend) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.started)
	var current []*series
	for _, class := range Classes(st.Volumes) {
		if class.Measured.Capacity == 0 || len(current) == maxClasses {
			continue
		}
		x := s.take(class.Name)
		x.record(now, class.Measured, st.Stores)
		current = append(current, x)
		trends = append(trends, Trend{class.Name, slices.Clone(x.Samples)})
	}
	s.series = append(current, s.series[:min(len(s.series), 2*maxClasses-len(current))]...)
	return trends
}

// take removes the series of a class from s.series, or returns a new one.
func (s *Space) take(class string) *series {
	for i, x := range s.series {
		if x.Class == class {
			s.series = slices.Delete(s.series, i, i+1)
			return x
		}
	}
	return &series{Class: class}
}

// A Class has the volumes for whose files the disks have the same space.
type Class struct {
	Name    string
	Volumes []member.VolumeStatus
	// Measured is the first volume whose space is known, or zero if there is none.
	Measured member.VolumeStatus
}

// Classes groups volumes by the class of their roots, and keeps their order.
func Classes(volumes []member.VolumeStatus) (classes []Class) {
	for _, v := range volumes {
		name := className(v)
		i := slices.IndexFunc(classes, func(c Class) bool { return c.Name == name })
		if i < 0 {
			i = len(classes)
			classes = append(classes, Class{Name: name})
		}
		c := &classes[i]
		c.Volumes = append(c.Volumes, v)
		if c.Measured.Capacity == 0 && v.Capacity > 0 {
			c.Measured = v
		}
	}
	return classes
}

// className names the parts of a volume's class that decide how much fits.
func className(v member.VolumeStatus) string {
	name := fmt.Sprint("copies=", v.Copies)
	if v.Code != "" {
		name += ", ec=" + v.Code
	}
	if v.Disk != "" {
		name += ", disk=" + v.Disk
	}
	return name
}

// bytesPerByte returns the disk space that one byte of a volume's files takes on a number of disks.
func bytesPerByte(v member.VolumeStatus, disks int) float64 {
	code, err := cluster.ParseCode(v.Code)
	if err == nil && !code.IsZero() && disks >= code.Shards() {
		return float64(code.Shards()) / float64(code.K)
	}
	return float64(max(1, min(int(v.Copies), disks)))
}

func (x *series) record(now time.Duration, v member.VolumeStatus, disks []member.StoreStatus) {
	sample := Sample{At: now, Capacity: v.Capacity, Available: v.Available}
	if x.used == nil {
		x.used = map[cluster.StoreID]int64{}
	} else {
		sample.Watched = now - x.Last().At
	}
	var growth int64
	suitable := 0
	for _, d := range disks {
		if v.Disk != "" && v.Disk != d.Disk {
			continue
		}
		suitable++
		reported := d.Used > 0 || d.Free > 0 // a new leader lists a disk as up before its first report
		if !reported || !strings.HasPrefix(d.State, "up") {
			continue
		}
		used := int64(d.Capacity) - int64(d.Free) // other programs' files fill a disk too
		if before, known := x.used[d.ID]; known {
			growth += used - before
		}
		x.used[d.ID] = used
	}
	sample.Growth = int64(float64(growth) / bytesPerByte(v, suitable))
	x.Samples = thin(append(x.Samples, sample), now)
}

// thin keeps a sample for each minute of the last hour and for each hour before that, and the newest
// sample. A sample that it drops passes its growth to the next one. It reuses the slice.
func thin(samples []Sample, now time.Duration) []Sample {
	kept := samples[:0]
	var dropped Sample
	for i, s := range samples {
		if now-s.At > Keep {
			continue
		}
		s.Growth += dropped.Growth
		s.Watched += dropped.Watched
		spacing := time.Minute
		if now-s.At > time.Hour {
			spacing = time.Hour
		}
		dropped = Sample{}
		if len(kept) > 0 && i < len(samples)-1 && s.At-kept[len(kept)-1].At < spacing {
			dropped = s
		} else {
			kept = append(kept, s)
		}
	}
	return kept
}

// snapshot returns all trends, and the time to which their samples' times compare.
func (s *Space) snapshot() (trends []Trend, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.series {
		trends = append(trends, Trend{x.Class, slices.Clone(x.Samples)})
	}
	return trends, time.Since(s.started)
}

// restore adds the snapshot that an earlier process took at its time taken, which the time of day says
// is age ago. If that clock is wrong, the samples get the wrong age, but keep their growth rates.
func (s *Space) restore(trends []Trend, taken, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.started)
	downtime := min(max(age, now)-now, Keep)
	for _, t := range trends {
		for i := range t.Samples {
			t.Samples[i].At -= taken + downtime
		}
		x := s.take(t.Class)
		x.Samples = thin(append(t.Samples, x.Samples...), now)
		if len(x.Samples) > 0 {
			s.series = append(s.series, x)
		}
	}
}
