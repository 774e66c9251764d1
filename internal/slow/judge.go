// Package slow decides which parts of a cluster are far slower than their peers.
//
// Each node measures its own parts: the disk of node.data, each store's disk, its wait for a CPU
// and its link. A Judge keeps the recent samples, and the node reports their typical times. The
// leader combines all reports into the usual time of each kind of part (Compare), and each Judge
// compares its own parts with that.
//
// A false verdict moves work for nothing, so a part is slow only if all of these hold:
//
//   - Every sample of the last Window seconds is above the floor of its kind. Healthy hardware of
//     any class stays below that, and one pause is too short.
//   - Every one of them is ten times the usual time. That is a median, so it follows the majority,
//     and a cluster that is slow everywhere has no slow part.
//   - The part was not busy. The time of a part that does much work is spent in its queue. A disk
//     is also busy if it works its queue off about as fast as its peers would (Usual.QueueExplains).
//
// The samples come from probes as well as from real work, so a part that is avoided is still
// measured. A verdict affects only the choice among parts that can all do the job.
package slow

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// Interval is how often a Judge expects samples. It measures time by counting them.
	Interval = time.Second
	// Window is the number of samples on which a verdict rests.
	Window = 12

	factor = 10
	// serviceFactor is by how much the service times of healthy disks of one kind may differ.
	serviceFactor = 4
	// relief divides the limit of a part that counts as slow. It has no load, so its operations are faster.
	relief = 3
	// hardDiskTime is the least usual time of a hard disk that has no other to be compared with.
	hardDiskTime Millis = 100
	// forgetAfter is how long a part must be fast before its earlier verdicts no longer count.
	forgetAfter = 30 * time.Minute
)

// holdDown is how long a part must be fast before its verdict ends. Some faults show only under
// load, so each relapse doubles it.
var holdDown = wait.Backoff{First: 15 * time.Second, Max: 10 * time.Minute}

// A Kind is a class of parts that are compared with each other. Nodes exchange the values.
type Kind string

// The kinds. A disk of unknown class counts as an SSD.
const (
	Metadata    Kind = "meta"
	MetadataHDD Kind = "meta-hdd"
	Store       Kind = "store"
	StoreHDD    Kind = "store-hdd"
	CPU         Kind = "cpu"
	Link        Kind = "link"
)

var kinds = map[Kind]struct {
	floor    Millis
	fallback Kind // the peers of a part that is the only one of its kind
	hardDisk bool
}{
	Metadata:    {floor: 250, fallback: MetadataHDD},
	MetadataHDD: {floor: 250, fallback: Metadata, hardDisk: true},
	Store:       {floor: 250, fallback: StoreHDD},
	StoreHDD:    {floor: 250, fallback: Store, hardDisk: true},
	CPU:         {floor: 30},
	Link:        {floor: 100},
}

// services describes the service times of each kind of store. Nodes exchange them under a kind of their
// own.
var services = map[Kind]struct {
	kind Kind
	// healthy is a service time that is never too long. The probes of idle peers may be answered from a drive's cache.
	healthy Millis
}{
	Store:    {kind: "service"},
	StoreHDD: {kind: "service-hdd", healthy: 50},
}

// Millis is a time in milliseconds, which keeps heartbeats short.
type Millis uint32

// Duration converts m.
func (m Millis) Duration() time.Duration { return time.Duration(m) * time.Millisecond }

// A Part is one of a node's parts.
type Part struct {
	Kind  Kind   `json:"kind"`
	Store string `json:"store,omitempty"` // the UUID, if the part is a store
}

// A Sample is the latest measurement of a part.
type Sample struct {
	Time time.Duration // of one operation
	Busy bool          // the part's load may explain that time
	// Service is the time of one operation without its wait in the queue. Only a store has it.
	Service time.Duration
}

// A Finding is the verdict that a part is slow, with the times on which it last rested.
type Finding struct {
	Part
	Time  Millis `json:"time"`
	Usual Millis `json:"usual"`
}

// Times has the typical time of each of a node's parts.
type Times map[Kind][]Millis

// Usual has the usual time of each kind of part in the cluster.
type Usual map[Kind]Millis

// Compare returns the usual times, given those of each node. It leaves out the kinds of which no
// part is near its floor, and those in which there is nothing to compare.
func Compare(nodes []Times) Usual {
	all := Times{}
	for _, node := range nodes {
		for kind, times := range node {
			all[kind] = append(all[kind], times...)
		}
	}
	usual := Usual{}
	for kind, rule := range kinds {
		times, others := all[kind], all[rule.fallback]
		switch {
		case len(times) == 0 || slices.Max(times) < rule.floor/relief:
		case len(times) > 1:
			usual[kind] = median(times)
		case len(others) > 0 && rule.hardDisk:
			usual[kind] = max(median(others), hardDiskTime)
		case len(others) > 0:
			usual[kind] = median(others)
		}
	}
	// A disk's first long sample already needs the usual service time.
	for _, service := range services {
		if times := all[service.kind]; len(times) > 1 && median(times) > 0 {
			usual[service.kind] = median(times)
		}
	}
	return usual
}

// QueueExplains reports whether a store's operations take long only because they wait for each other.
func (u Usual) QueueExplains(kind Kind, s Sample) bool {
	service := services[kind]
	long := s.Time >= (kinds[kind].floor / relief).Duration()
	queued := s.Time >= 2*s.Service
	limit := max(service.healthy, serviceFactor*u[service.kind])
	return long && queued && s.Service < limit.Duration()
}

// median returns the lower median, so that one of two parts can be slow.
func median[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[(len(values)-1)/2]
}

// A Judge judges the parts of one node. The zero value is ready. It is not safe for concurrent use.
type Judge struct{ parts map[Part]*history }

type history struct {
	times []Millis // the latest Window samples
	busy  []bool
	// absent counts the samples in a row that are missing. A disk that is slow enough to hang now
	// and then keeps its history.
	absent int

	finding  *Finding
	fast     time.Duration // since it was last slow
	verdicts int           // since it was last fast for forgetAfter
}

// Observe takes a sample of each part that can be measured now. It returns the times to report,
// and the parts that count as slow, in a fixed order.
func (j *Judge) Observe(samples map[Part]Sample, usual Usual) (times Times, findings []Finding) {
	if j.parts == nil {
		j.parts = map[Part]*history{}
	}
	for part := range samples {
		if j.parts[part] == nil {
			j.parts[part] = &history{}
		}
	}
	times = Times{}
	for _, part := range slices.SortedFunc(maps.Keys(j.parts), compareParts) {
		h := j.parts[part]
		sample, measured := samples[part]
		h.record(sample, measured)
		h.judge(part, usual)
		if h.complete() {
			// The upper quartile rises soon after the whole cluster has become slow, before any verdict is due.
			times[part.Kind] = append(times[part.Kind], slices.Sorted(slices.Values(h.times))[Window*3/4])
		}
		if service, isStore := services[part.Kind]; isStore && measured {
			times[service.kind] = append(times[service.kind], Millis(sample.Service.Milliseconds()))
		}
		if h.finding != nil {
			findings = append(findings, *h.finding)
		}
		if len(h.times) == 0 && h.verdicts == 0 {
			delete(j.parts, part)
		}
	}
	return times, findings
}

func compareParts(a, b Part) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Store, b.Store))
}

func (h *history) record(s Sample, measured bool) {
	if !measured {
		h.absent++
		if h.absent >= Window {
			h.times, h.busy = nil, nil
		}
		return
	}
	h.absent = 0
	h.times = keep(h.times, Millis(s.Time.Milliseconds()), Window)
	h.busy = keep(h.busy, s.Busy, Window)
}

// keep appends v, and returns at most the last n values.
func keep[T any](values []T, v T, n int) []T {
	return append(values[max(len(values)+1-n, 0):], v)
}

func count(flags []bool) (n int) {
	for _, set := range flags {
		if set {
			n++
		}
	}
	return n
}

// complete reports whether the part is being measured, and has been for a whole window.
func (h *history) complete() bool { return h.absent == 0 && len(h.times) == Window }

func (h *history) judge(part Part, usual Usual) {
	peers, compared := usual[part.Kind]
	if compared && h.exceeds(max(kinds[part.Kind].floor, factor*peers)) {
		if h.finding == nil {
			h.verdicts++
		}
		h.finding, h.fast = &Finding{part, median(h.times), peers}, 0
		return
	}
	h.fast += Interval
	if h.finding != nil && h.fast >= holdDown.Delay(h.verdicts-1) {
		h.finding = nil
	}
	if h.fast >= forgetAfter {
		h.verdicts = 0
	}
}

// exceeds reports whether the part is slower than limit. An existing verdict needs less evidence.
func (h *history) exceeds(limit Millis) bool {
	switch {
	case !h.complete():
		return false
	case h.finding != nil:
		return median(h.times) >= limit/relief && count(h.busy) <= Window/2
	}
	return slices.Min(h.times) >= limit && count(h.busy) <= Window/4
}
