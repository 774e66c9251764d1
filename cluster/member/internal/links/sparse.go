package links

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// In a large cluster, a node exchanges reports with few others, but always with the voters of group 0.
// A link that nobody probes counts as working. The nodes pass on the reports that say otherwise, so
// they still arrive at the same ranking. That a node has stopped follows from the voters' own reports,
// so it costs no relayed report however many nodes have noticed it.

// Running reports whether a new report of a node has arrived since the given time.
func (t Table) Running(id cluster.NodeID, since time.Time) bool { return t[id].at.After(since) }

// News returns the reports that every node needs, of those that have arrived since the given time:
// those of both ends of a broken link between running nodes, and those that name another fault.
func (t Table) News(own Report, since time.Time) (news []Report) {
	ends := map[cluster.NodeID]bool{}
	noteEnds := func(r Report) {
		for _, id := range r.Unreachable {
			if id == own.Node || t.Running(id, since) {
				ends[id], ends[r.Node] = true, true
			}
		}
	}
	noteEnds(own)
	for _, r := range t {
		if r.at.After(since) {
			noteEnds(r.Report)
		}
	}
	for id, r := range t {
		if r.at.After(since) && (r.hasOtherFault() || ends[id]) {
			news = append(news, r.Report)
		}
	}
	return news
}

// hasOtherFault reports whether r names a fault that is not a broken link.
func (r *Report) hasOtherFault() bool {
	return r.Sick || len(r.Abstains)+len(r.Lossy)+len(r.Flapping)+len(r.Stalled) > 0
}

// Relevant is Current without the reports that cannot affect a Graph: those that name no fault, of
// nodes that this one reaches. They come and go as links take turns.
func (t Table) Relevant(own Report, now time.Time) (reports []Report) {
	for id, r := range t {
		if now.Before(r.expires) && (r.hasOtherFault() || len(r.Unreachable) > 0 || has(own.Unreachable, id)) {
			reports = append(reports, r.Report)
		}
	}
	return reports
}

// WithStopped returns own with further unreachable nodes: those that have no current report, and that
// no voter with a report can reach. A voter that hears from such a node would have relayed its report.
func (t Table) WithStopped(own Report, voters []cluster.NodeID, now time.Time) Report {
	var stopped []cluster.NodeID
	first := true
	for _, voter := range voters {
		r := t[voter]
		switch {
		case voter == own.Node:
			return own // it probes all nodes itself
		case !now.Before(r.expires) || slices.Contains(own.Unreachable, voter):
		case first:
			stopped, first = slices.Clone(r.Unreachable), false
		default:
			stopped = slices.DeleteFunc(stopped, func(id cluster.NodeID) bool { return !slices.Contains(r.Unreachable, id) })
		}
	}
	stopped = slices.DeleteFunc(stopped, func(id cluster.NodeID) bool { return id == own.Node || now.Before(t[id].expires) })
	if len(stopped) > 0 {
		own.Unreachable = slices.Compact(slices.Sorted(slices.Values(append(stopped, own.Unreachable...))))
	}
	return own
}
