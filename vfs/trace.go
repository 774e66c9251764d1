package vfs

import (
	"cmp"

	"github.com/hawserfs/hawser/internal/optrace"
)

// SetTrace makes r record its waits in t, which may be nil, until Reset.
func (r *Request) SetTrace(t *optrace.Trace) { r.trace = t }

// traceLoads starts to time a wait if a part of segs is still loading, and reports
// whether it did. endLoads must then follow the wait.
func (rd *reading) traceLoads(segs []segment) bool {
	if rd.trace == nil {
		return false
	}
	for i := range segs {
		for j := range segs[i].parts {
			if !segs[i].parts[j].Ready() {
				rd.awaited = append(rd.awaited, awaitedPart{i, j})
			}
		}
	}
	if len(rd.awaited) == 0 {
		return false
	}
	rd.trace.Enter(optrace.DiskCache)
	return true
}

// An awaitedPart is segs[segment].parts[part].
type awaitedPart struct{ segment, part int }

// endLoads charges the wait to the stores, unless the disk cache had every part.
func (rd *reading) endLoads(segs []segment) {
	for _, a := range rd.awaited {
		if s := &segs[a.segment]; !s.parts[a.part].FromLowerTier() {
			rd.trace.Relabel(optrace.Stores)
			rd.trace.AddBlobs(cmp.Or(s.stored, s.blob)) // a blob that is being read ahead is not located
		}
	}
	rd.awaited = rd.awaited[:0]
	rd.trace.Enter(optrace.Other)
}
