package web

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// A timeline accumulates the nodes' histories. It fetches only new points, and keeps those
// of a node that has since died.
type timeline struct {
	source  *api.Endpoints
	since   time.Time
	missing int              // nodes that did not answer last time
	nodes   []cluster.NodeID // all that were asked
	step    time.Duration
	points  map[int64]sample // by Unix time
}

// A sample has each node's rates in one step.
type sample map[cluster.NodeID]monitor.Rates

// lacking returns those of nodes that have no rates in the step. Such a node may have served
// clients all the same: a crash loses the points that it has not saved.
func (s sample) lacking(nodes []cluster.NodeID) []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(id cluster.NodeID) bool {
		_, measured := s[id]
		return measured
	})
}

// A recentPast has the charts of the last hour.
type recentPast struct {
	Charts  []chart
	Lacking []cluster.NodeID // the nodes without which some step is drawn
}

func (t *timeline) charts(ctx context.Context) (past recentPast, _ error) {
	now := time.Now()
	h, err := t.source.History(ctx, t.since)
	if err != nil {
		return past, err
	}
	t.add(h, now)
	if len(t.points) == 0 {
		return past, nil
	}
	samples, lacking := t.window(now), map[cluster.NodeID]bool{}
	for _, s := range samples {
		for _, id := range s.lacking(t.nodes) {
			lacking[id] = lacking[id] || len(s) > 0
		}
	}
	past.Lacking = slices.DeleteFunc(slices.Clone(t.nodes), func(id cluster.NodeID) bool { return !lacking[id] })
	past.Charts, err = drawCharts(samples, t.nodes, t.step)
	return past, err
}

func (t *timeline) add(h monitor.History, now time.Time) {
	if t.points == nil {
		t.points = map[int64]sample{}
	}
	t.step, t.nodes = h.Step, nil
	for _, m := range h.Missing {
		t.nodes = append(t.nodes, m.Node)
	}
	for _, n := range h.Nodes {
		t.nodes = append(t.nodes, n.Node)
		for _, p := range n.Points {
			at := p.Time.Unix()
			if t.points[at] == nil {
				t.points[at] = sample{}
			}
			t.points[at][n.Node] = p.Rates
		}
	}
	maps.DeleteFunc(t.points, func(at int64, _ sample) bool { return now.Sub(time.Unix(at, 0)).Abs() > time.Hour })
	t.since = now.Add(-5 * time.Minute) // allows for clock skew
	if len(h.Missing) < t.missing {
		t.since = time.Time{} // a node is back, with points that were not fetched
	}
	t.missing = len(h.Missing)
}

// window returns a sample for each step since the oldest point, extended to a multiple of four
// minutes, so that the chart's labels fall on whole minutes.
func (t *timeline) window(now time.Time) (samples []sample) {
	const unit = 4 * time.Minute
	end, length := now.Add(-time.Second).Truncate(t.step), unit // a newer step may lack some nodes
	for at := range t.points {
		length = max(length, (end.Sub(time.Unix(at, 0)) + unit - 1).Truncate(unit))
	}
	for at := end.Add(-length); !at.After(end); at = at.Add(t.step) {
		samples = append(samples, t.points[at.Unix()])
	}
	return samples
}
