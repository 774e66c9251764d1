package web

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/internal/problem"
)

// An overview is a status, arranged for display. Its tables start with the unhealthy rows.
type overview struct {
	Name, Version string // Name is empty if it would only repeat the name of the product
	Self          cluster.NodeID
	Severity      problem.Severity
	Causes        table[problem.Problem]
	Effects       table[problem.Problem]
	Remedies      table[health.Remedy]
	Notices       []string
	Leaderless    bool // group 0 has no leader, so the states of nodes and stores are stale

	NodesUp int
	Space   member.VolumeStatus // the first volume, whose class the headline assumes
	Pools   table[api.Pool]     // empty unless some node names a pool
	Nodes   table[nodeRow]
	Stores  table[member.StoreStatus]
	Volumes table[member.VolumeStatus]

	Outlooks []outlook
}

type nodeRow struct {
	member.NodeStatus
	Floating []string
}

func urgency(p problem.Problem) int {
	if p.Severity == problem.Critical {
		return 1
	}
	return 0
}

func overviewOf(st api.Status, trends []history.Trend) overview {
	c, report := st.Cluster, health.Assess(st)
	causes, effects := report.Details.Split()
	o := overview{
		Name: c.Name, Version: st.Version, Self: c.Self, Severity: report.Status, Notices: st.Notices,
		Causes: ranked(causes, urgency), Effects: ranked(effects, urgency), Remedies: tableOf(report.Remedies()),
		Leaderless: st.Leaderless(),
	}
	if strings.EqualFold(o.Name, "hawser") {
		o.Name = ""
	}
	for _, t := range trends {
		o.Outlooks = append(o.Outlooks, outlookOf(t))
	}
	if c.PeerTLS == cluster.TLSOff.String() {
		o.Notices = append(slices.Clip(o.Notices), health.OpenClusterNotice)
	}
	if st.Pooled() {
		o.Pools = ranked(slices.Clone(st.Pools), func(p api.Pool) int { return len(p.Nodes) - p.NodesUp })
	}
	floating := map[cluster.NodeID][]string{}
	for _, id := range c.Identities {
		if id.Address != "" {
			floating[id.Node] = append(floating[id.Node], id.Address)
		}
	}
	var healthy, unhealthy []nodeRow
	for _, n := range c.Nodes {
		switch row := (nodeRow{n, floating[n.ID]}); {
		case n.State == "up" && n.Sick == "":
			healthy = append(healthy, row)
		case n.State != "removed":
			unhealthy = append(unhealthy, row)
		}
	}
	o.NodesUp, o.Nodes = len(healthy), tableOf(append(unhealthy, healthy...))
	var usable, unusable []member.StoreStatus
	for _, s := range c.Stores {
		if tone(s.State) == "good" && !s.Full {
			usable = append(usable, s)
		} else {
			unusable = append(unusable, s)
		}
	}
	o.Stores = tableOf(append(unusable, usable...))
	if len(c.Volumes) > 0 {
		o.Space = c.Volumes[0]
	}
	o.Volumes = ranked(c.Volumes, func(v member.VolumeStatus) int {
		return 2*min(v.Sets.Lost, 1) + min(v.Sets.Degraded+v.Sets.Reduced, 1)
	})
	return o
}
