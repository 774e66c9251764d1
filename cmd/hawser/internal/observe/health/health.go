// Package health reduces a node's problems to OK, warning or critical, and to their remedies.
package health

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
)

// OpenClusterNotice is the warning for a cluster without TLS between its nodes.
const OpenClusterNotice = "this cluster is open: any host that reaches a peer port can join it and destroy its data; run `hawser cluster secure`"

// A Report is a severity and its reasons.
type Report struct {
	Status   problem.Severity `json:"status"`
	Critical []string         `json:"critical"`
	Problems []string         `json:"problems"` // as listed by hawser status
	Details  problem.List     `json:"problem_details,omitempty"`
	Risks    []string         `json:"risks,omitempty"` // they do not affect Status
	// Open says that any host can join the cluster. It does not affect Status, for which restarts and upgrades wait.
	Open bool `json:"open,omitempty"`
}

// Unknown returns the report for a node whose status could not be read.
func Unknown(err error) Report {
	return Report{Status: problem.Critical, Critical: []string{err.Error()}, Problems: []string{}}
}

// Assess evaluates a status. The severity never depends on the text of a problem.
func Assess(st api.Status) Report {
	r := Report{Status: problem.OK, Critical: []string{}, Problems: append([]string{}, st.Cluster.Problems...), Details: st.Cluster.Details}
	r.Risks = slices.Concat(st.Risks, st.RackRisks)
	r.Open = st.Cluster.Member && st.Cluster.PeerTLS == cluster.TLSOff.String()
	for _, p := range r.Details {
		if p.Severity == problem.Critical && !slices.Contains(r.Critical, p.Outage) {
			r.Critical = append(r.Critical, p.Outage)
		}
	}
	switch {
	case len(r.Critical) > 0:
		r.Status = problem.Critical
	case len(r.Problems) > 0:
		r.Status = problem.Warning
	}
	return r
}

// A Remedy is what to do about a root cause.
type Remedy struct {
	Action  string // commands are in backquotes
	Runbook string // a section of the manual
}

// Remedies returns the distinct remedies of the root causes, those of outages first.
func (r Report) Remedies() (list []Remedy) {
	causes, _ := r.Details.Split()
	for _, severity := range []problem.Severity{problem.Critical, problem.Warning} {
		for _, p := range causes {
			if remedy := (Remedy{p.Remedy, p.Runbook}); p.Severity == severity && p.Remedy != "" && !slices.Contains(list, remedy) {
				list = append(list, remedy)
			}
		}
	}
	if len(list) == 0 && r.Status != problem.OK {
		other := problem.Other.New("", "")
		list = append(list, Remedy{other.Remedy, other.Runbook})
	}
	return list
}

// A FillMark is the usage above which health warns of a data disk or of node.data.
type FillMark conf.Percent

// FillMarkOf returns the mark of a configuration. A watermark of 100% is for disks whose usage says little, such
// as the shared disk of `hawser dev`, so it switches the warnings off too.
func FillMarkOf(c conf.Store) FillMark {
	if c.WarnMargin == 0 || c.HighWater == 100 {
		return 100
	}
	return FillMark(c.HighWater - c.WarnMargin)
}

func (m FillMark) passed(size, free uint64) bool { return free < size/100*uint64(100-m) }

// Stores reports the working stores that have passed the mark, and are not full yet.
func (m FillMark) Stores(stores []member.StoreStatus) (list problem.List) {
	for _, s := range stores {
		// A store without any free space is either full, or has not reported its space.
		if s.Up && !s.Full && s.Free > 0 && m.passed(s.Capacity, s.Free) {
			list.Add(problem.StoreFilling, fmt.Sprint(s.ID), "disk %d on node %s is filling up: over %d%% is in use", s.ID, s.Node, m)
		}
	}
	return list
}

// NodeData reports a node whose node.data has passed the mark. The amounts are in bytes.
func (m FillMark) NodeData(node cluster.NodeID, size, free uint64) (list problem.List) {
	if m.passed(size, free) {
		list.Add(problem.NodeDataFilling, string(node), "node.data of node %s is filling up: over %d%% of %s is in use", node, m, humanize.IBytes(size))
	}
	return list
}
