package web

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/problem"
)

// An overview is a status, arranged for display. Its tables start with the unhealthy rows.
type overview struct {
	Name, Version  string // Name is empty if it would only repeat the name of the product
	Self           cluster.NodeID
	Severity       problem.Severity
	Causes         table[problem.Problem]
	Effects        table[problem.Problem]
	Remedies       table[health.Remedy]
	Notices, Risks []string
	Leaderless     bool // group 0 has no leader, so the states of nodes and stores are stale

	NodesUp   int
	Space     member.VolumeStatus // the first volume, whose class the headline assumes
	Pools     sheet               // empty unless some node names a pool
	Addresses sheet
	Nodes     table[member.NodeStatus]
	Stores    table[member.StoreStatus]
	Volumes   table[volumeRow]

	Outlooks      []outlook
	MoreClasses   bool // some class has no outlook
	SpaceWarnings []string
}

type volumeRow struct {
	member.VolumeStatus
	Leaderless bool // so its figures are the last known ones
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
		Leaderless: st.Leaderless(), Risks: report.Risks, Addresses: sheetOf(listing.Addresses(c.Identities), maxRows),
		SpaceWarnings: listing.SpaceWarnings(st), MoreClasses: len(history.Classes(c.Volumes)) > len(trends),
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
		rank(st.Pools, func(p api.Pool) int { return len(p.Nodes) - p.NodesUp })
		o.Pools = sheetOf(listing.Pools(st.Pools), maxRows)
	}
	var healthy, unhealthy []member.NodeStatus
	for _, n := range c.Nodes {
		switch {
		case n.State == "up" && n.Sick == "":
			healthy = append(healthy, n)
		case n.State != "removed":
			unhealthy = append(unhealthy, n)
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
	var volumes []volumeRow
	for _, v := range c.Volumes {
		leaderless := slices.ContainsFunc(c.Groups, func(g member.GroupStatus) bool { return g.ID == v.ID && g.Leader == "" })
		volumes = append(volumes, volumeRow{v, leaderless})
	}
	o.Volumes = ranked(volumes, func(v volumeRow) int {
		if v.Leaderless || v.Sets.Lost > 0 {
			return 2
		}
		return min(v.Sets.Degraded+v.Sets.Reduced, 1)
	})
	o.Volumes.Notes = listing.UnknownVolumes(st)
	return o
}
