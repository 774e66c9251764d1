package rolling

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// A survey is the state of the cluster at one time.
type survey struct {
	self      cluster.NodeID // the node that has answered
	processes []api.Process
	problems  problem.List // in the status of self
}

// survey asks for the state.
func (r *run) survey(ctx context.Context) (survey, error) {
	processes, err := r.api.Processes(ctx)
	if err != nil {
		return survey{}, err
	}
	status, err := r.api.Status(ctx)
	if err != nil {
		return survey{}, err
	}
	s := survey{self: status.Cluster.Self, processes: processes, problems: status.Cluster.Details}
	for _, node := range status.Cluster.Nodes {
		// The maintenance of a node hides that it is down.
		if p := s.find(node.ID); p != nil && p.Error == "" && node.State != "up" {
			p.Error = fmt.Sprintf("node %s is %s", node.ID, node.State)
		}
	}
	return s, nil
}

func (s *survey) find(node cluster.NodeID) *api.Process {
	if i := slices.IndexFunc(s.processes, func(p api.Process) bool { return p.Node == node }); i >= 0 {
		return &s.processes[i]
	}
	return nil
}

func (s *survey) process(node cluster.NodeID) api.Process {
	if p := s.find(node); p != nil {
		return *p
	}
	return api.Process{Node: node, Error: fmt.Sprintf("node %s is not a member", node)}
}

// restarting reports whether a node is in the maintenance of a restart.
func (s *survey) restarting(node cluster.NodeID) bool {
	return slices.ContainsFunc(s.problems, func(p problem.Problem) bool { return p.Kind == problem.Restarting && p.Subject == string(node) })
}

// harmless are the problems that never hold up a restart. Settings may differ, because the restart may be what changes them.
var harmless = []problem.Kind{
	problem.Restarting, problem.SettingsDiffer, problem.CertificateExpiring, problem.ClientNameClash, problem.LookupFailing, problem.NoSpareSpace,
	problem.StoreFilling, problem.NodeDataFilling, problem.HealthHookFailing,
	problem.VotersMissing, // each stop is checked against the voters that exist
}

// isHarmless reports whether a problem, as its own node reports it, never holds up a restart. A certificate that is
// invalid without stopping clients is the same after the restart.
func isHarmless(p problem.Problem) bool {
	return slices.Contains(harmless, p.Kind) || p.Kind == problem.CertificateInvalid && p.Severity != problem.Critical
}

// ownFaults are the problems that a node's settings can cause, and that have that node as their subject.
var ownFaults = []problem.Kind{
	problem.NotServing, problem.Component, problem.CheckFailed, problem.CertificateInvalid, problem.RDMAUnavailable, problem.WrongPool,
	problem.AccessLog,
	problem.ConnectionLimit, // a higher limit needs a restart
}

func isOwnFault(p problem.Problem, node cluster.NodeID) bool {
	return p.Subject == string(node) && slices.Contains(ownFaults, p.Kind)
}

// curable returns the nodes that have a fault of their own, and whose settings have changed since
// they started. Only their restart can show whether the change cures the fault.
func (s *survey) curable() (nodes []cluster.NodeID) {
	for _, p := range s.processes {
		faulty := slices.ContainsFunc(p.Problems, func(own problem.Problem) bool { return isOwnFault(own, p.Node) })
		if faulty && len(p.Changed) > 0 {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// awaitsRestart reports whether the restart of one of some curable nodes may end a problem.
func (s *survey) awaitsRestart(p problem.Problem, curable []cluster.NodeID) bool {
	return slices.ContainsFunc(curable, func(node cluster.NodeID) bool {
		return isOwnFault(p, node) || p.Kind == problem.AddressUnserved && s.process(node).Problems.Has(problem.NotServing)
	})
}

// trouble returns the first reason not to restart another node, or nil. The faults of the curable nodes are no reason.
func (s *survey) trouble(ignore []problem.Kind, curable []cluster.NodeID) error {
	problems := slices.DeleteFunc(slices.Clone(s.problems), isHarmless)
	for _, p := range s.processes {
		switch {
		case p.Error != "":
			return errors.New(p.Error)
		case p.Stopping:
			return fmt.Errorf("node %s is stopping", p.Node)
		}
		for _, own := range p.Problems {
			if !isHarmless(own) {
				problems = append(problems, own.ReportedBy(string(p.Node)))
			}
		}
	}
	for _, p := range problems {
		if !slices.Contains(ignore, p.Kind) && !s.awaitsRestart(p, curable) {
			return fmt.Errorf("%s (%s)", p.Text, p.Kind)
		}
	}
	return nil
}

// next chooses among the nodes that are left. One that an interrupted run has prepared comes first, and then the curable ones.
// The node that answers comes last, so that it can report the failure of another.
func (s *survey) next(todo, curable []cluster.NodeID) cluster.NodeID {
	if i := slices.IndexFunc(todo, s.restarting); i >= 0 {
		return todo[i]
	}
	if len(curable) > 0 {
		return curable[0]
	}
	if i := slices.IndexFunc(todo, func(id cluster.NodeID) bool { return id != s.self }); i >= 0 {
		return todo[i]
	}
	return todo[0]
}
