package api

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
)

// Problems returns the typed problems of a status.
//
// During a rolling upgrade, the status may come from a server that sends only sentences.
// These become warnings, and the outages that the other fields show are added, so that
// `hawser health` keeps its exit status.
func (s *Status) Problems() problem.List {
	c := &s.Cluster
	if len(c.Details) > 0 || len(c.Problems) == 0 {
		return c.Details
	}
	var list problem.List
	add := func(kind problem.Kind, subject string, applies bool) {
		if p := kind.New(subject, ""); applies {
			p.Text = p.Outage
			list = append(list, p)
		}
	}
	add(problem.NotMember, string(c.Self), !c.Member)
	for _, n := range c.Nodes {
		add(problem.SelfSick, string(n.ID), n.ID == c.Self && n.Sick != "")
	}
	for _, g := range c.Groups {
		add(problem.NoLeader, fmt.Sprint(g.ID), g.Leader == "")
	}
	for _, v := range c.Volumes {
		add(problem.DataUnavailable, v.Name, v.Sets.Lost > 0)
		add(problem.WritesBlocked, v.Name, slices.Contains(s.WritesBlocked, v.Name))
	}
	add(problem.AllStoresFull, "", len(c.Stores) > 0 && !slices.ContainsFunc(c.Stores, func(s member.StoreStatus) bool { return !s.Full }))
	for _, id := range c.Identities {
		add(problem.AddressUnrouted, id.Address, id.Hook == member.HookUnrouted)
		add(problem.AddressUnserved, id.Address, id.Address != "" && id.State == "unserved")
	}
	return append(list, problem.Other.Each("", c.Problems)...)
}
