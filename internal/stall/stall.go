// Package stall decides whether a disk is failing or hanging rather than slow.
package stall

import (
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// Interval is how often a Detector expects samples. It measures time by counting them,
// so a process that was paused or starved of CPU does not blame its disk.
const Interval = 250 * time.Millisecond

const (
	// errorAfter is how long an error must persist: longer than one failed probe.
	errorAfter = 1500 * time.Millisecond
	// loneStall multiplies the timeout of one activity while others make progress.
	loneStall = 4
	// A fault clears after minHold without symptoms. Each relapse within forgetAfter
	// doubles that time, up to maxHold.
	minHold     = 2 * time.Second
	maxHold     = time.Minute
	forgetAfter = 5 * time.Minute
)

// ErrStalled is wrapped by faults in which an operation hangs instead of failing.
var ErrStalled = errors.New("no progress")

// A Sample is the state of one activity that uses the disk.
type Sample struct {
	Name     string // unique among the activities
	Progress uint64 // changes whenever an operation completes
	Pending  bool   // an operation is in flight
	Err      error  // why operations currently fail
}

type activity struct {
	progress         uint64
	stalled, failing time.Duration
}

// A Detector turns samples into a fault, with hysteresis. It is not safe for concurrent use.
type Detector struct {
	// Timeout is how long an operation may be in flight while none completes.
	Timeout time.Duration

	activities map[string]activity
	idle       time.Duration // since any activity made progress
	clean      time.Duration // since the last symptom of a fault
	hold       time.Duration
	faults     int // since the disk was last clean for forgetAfter
	fault      error
}

// Observe takes one sample of every activity and returns the current fault, or nil.
// If several activities are affected, the fault names the first.
func (d *Detector) Observe(samples []Sample) error {
	d.update(samples)
	symptom := d.symptom(samples)
	if symptom == nil {
		if d.clean += Interval; d.clean >= d.hold {
			d.fault = nil
		}
		return d.fault
	}
	if d.fault == nil {
		if d.clean >= forgetAfter {
			d.faults = 0
		}
		d.hold = wait.Backoff{First: minHold, Max: maxHold}.Delay(d.faults)
		d.faults++
	}
	d.fault, d.clean = symptom, 0
	return d.fault
}

func (d *Detector) update(samples []Sample) {
	next := make(map[string]activity, len(samples))
	d.idle += Interval
	for _, s := range samples {
		old, now := d.activities[s.Name], activity{progress: s.Progress}
		if s.Progress != old.progress {
			d.idle = 0
		} else if s.Pending {
			now.stalled = old.stalled + Interval
		}
		if s.Err != nil {
			now.failing = old.failing + Interval
		}
		next[s.Name] = now
	}
	d.activities = next
}

func (d *Detector) symptom(samples []Sample) error {
	faulty := d.fault != nil // recovery has the stricter test
	for _, s := range samples {
		switch a := d.activities[s.Name]; {
		case a.stalled >= d.Timeout && (faulty || d.idle >= d.Timeout), a.stalled >= loneStall*d.Timeout:
			return fmt.Errorf("%s hangs: %w for over %v", s.Name, ErrStalled, d.Timeout)
		case s.Err != nil && (faulty || a.failing >= errorAfter):
			return fmt.Errorf("%s failed: %w", s.Name, s.Err)
		}
	}
	return nil
}
