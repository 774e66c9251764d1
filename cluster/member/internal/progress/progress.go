// Package progress remembers how far a node's replicas had come a short while ago.
//
// Another node's report of its replicas is a heartbeat or two old. A busy group applies thousands of
// entries in that time, so only a comparison with the past tells a late report from a late replica.
package progress

import (
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// Delay is by how much a replica may follow the others.
	Delay = 10 * time.Second
	// ReportAge is how old another node's report can be when it arrives, on a busy machine.
	ReportAge = 2 * time.Second
	// step is the least time between two samples.
	step = time.Second
)

// A History holds the samples of the last Delay. The zero value is ready for concurrent use.
type History struct {
	mu      sync.Mutex
	samples []sample // the oldest first
}

type sample struct {
	at      time.Time
	applied map[cluster.GroupID]uint64
}

// Record notes the applied index of each group. The caller must not change the map afterwards.
func (h *History) Record(now time.Time, applied map[cluster.GroupID]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.samples); n > 0 && now.Sub(h.samples[n-1].at) < step {
		return
	}
	h.samples = append(h.samples, sample{now, applied})
	for len(h.samples) > 1 && now.Sub(h.samples[1].at) >= Delay {
		h.samples = h.samples[1:]
	}
}

// Earlier returns the applied index that a group had Delay ago, or else the oldest one that is known, or else 0.
func (h *History) Earlier(id cluster.GroupID) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.samples {
		if applied, ok := s.applied[id]; ok {
			return applied
		}
	}
	return 0
}

// BeforeReport returns the applied indexes that the groups had ReportAge before a report that arrives now, or
// nil if they are not known. The caller must not change the map.
func (h *History) BeforeReport(now time.Time) (applied map[cluster.GroupID]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.samples {
		if now.Sub(s.at) >= ReportAge {
			applied = s.applied
		}
	}
	return applied
}

// Lags reports whether a replica whose report arrives now lacks an entry that was applied at least ReportAge ago.
func (h *History) Lags(now time.Time, id cluster.GroupID, applied uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.samples, func(s sample) bool { return now.Sub(s.at) >= ReportAge && s.applied[id] > applied })
}
