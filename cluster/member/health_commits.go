package member

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/problem"
)

const (
	// stalledTimeouts is how many probe timeouts a leader may take to complete any commit.
	stalledTimeouts = 4
	// maxStalledGroups bounds the list in a node's report, which must fit a small packet.
	maxStalledGroups = 32
)

// checkCommits probes an idle group if one is due, and returns the groups that this node leads
// without completing commits. A probe takes space, so it spares a disk that has too little.
func (lm *linkMonitor) checkCommits() (stalled []cluster.GroupID) {
	members, space := lm.groups.all(), lm.monitor.space
	lm.commits.Probe(func(yield func(*group.Group) bool) {
		for _, m := range members {
			if space.report.Load() == nil && !space.blocks(m.group.ID()) && !yield(m.group) {
				return
			}
		}
	})
	for _, m := range members {
		if m.group.CommitHealth().Stalled >= stalledTimeouts*lm.probeTimeout() {
			stalled = append(stalled, m.group.ID())
		}
	}
	slices.Sort(stalled)
	return stalled[:min(len(stalled), maxStalledGroups)]
}

// commits reports the groups whose leaders complete no commits. A sick node is reported as such,
// and may not know that it has been replaced.
func (d *diagnosis) commits() {
	for _, r := range d.n.links.view().Reports() {
		for _, id := range r.Stalled {
			replaced := slices.ContainsFunc(d.s.Groups, func(g GroupStatus) bool { return g.ID == id && g.Leader != r.Node })
			if !r.Sick && !replaced {
				d.Add(problem.GroupStalled, fmt.Sprint(id), "group %d is led by node %s, which has completed no commit in it for more than %v",
					id, r.Node, stalledTimeouts*d.n.probeTimeout())
			}
		}
	}
}
