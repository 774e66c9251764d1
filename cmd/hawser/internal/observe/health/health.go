// Package health reduces a node's status to OK, warning or critical.
package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A Severity is the result of a health check.
type Severity string

// The severities.
const (
	OK       Severity = "ok"
	Warning  Severity = "warning"  // the status lists a problem, but no outage
	Critical Severity = "critical" // some clients or data cannot be served
)

// A Report is a severity and its reasons.
type Report struct {
	Status   Severity `json:"status"`
	Critical []string `json:"critical"`
	Problems []string `json:"problems"` // as listed by hawser status
}

// Unknown returns the report for a node whose status could not be read.
func Unknown(err error) Report {
	return Report{Status: Critical, Critical: []string{err.Error()}, Problems: []string{}}
}

// Assess evaluates a status. The severity never depends on the text of a problem.
func Assess(st api.Status) Report {
	r := Report{Status: OK, Critical: outages(st), Problems: append([]string{}, st.Cluster.Problems...)}
	switch {
	case len(r.Critical) > 0:
		r.Status = Critical
	case len(r.Problems) > 0:
		r.Status = Warning
	}
	return r
}

func outages(st api.Status) []string {
	c, list := st.Cluster, []string{}
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	i := slices.IndexFunc(c.Nodes, func(n member.NodeStatus) bool { return n.ID == c.Self })
	switch {
	case !c.Member || i < 0 || c.Nodes[i].State == "removed":
		add("node %s is not an active member of a cluster", c.Self)
	case c.Nodes[i].Sick != "":
		add("node %s is sick", c.Self)
	case len(st.Serving) == 0 && slices.Contains(strings.Split(c.Nodes[i].Roles, ","), "nfs"):
		add("node %s is not serving NFS", c.Self)
	}
	for _, g := range c.Groups {
		if g.Leader == "" {
			add("group %d has no leader", g.ID)
		}
	}
	for _, v := range c.Volumes {
		if v.Sets.Lost > 0 {
			add("volume %s has unreadable data", v.Name)
		}
	}
	for _, name := range st.WritesBlocked {
		add("writes to volume %s are blocked", name)
	}
	hasSpace := func(s member.StoreStatus) bool { return !s.Full }
	if len(c.Stores) > 0 && !slices.ContainsFunc(c.Stores, hasSpace) {
		add("all stores are full")
	}
	for _, id := range c.Identities {
		if id.Hook == member.HookUnrouted {
			add("the takeover hook has not routed address %s to node %s", id.Address, id.Node)
		}
		if id.Address != "" && id.State == "unserved" {
			add("no node serves address %s", id.Address)
		}
	}
	return list
}
