// Package rolling restarts the nodes of a cluster one at a time, for `hawser cluster restart`.
//
// It runs in the command, so that it outlives the restart of the node that it talks to. It stores nothing.
// Each process remembers that its restart is due, and its successor does not, so an interrupted run can
// be resumed from any node and without a clock.
//
// A node is in maintenance during its restart. That expires if the command is killed, and keeps a
// concurrent command from stopping a node that the cluster then needs.
package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Options says how to restart the nodes.
type Options struct {
	// Resume omits the nodes that have restarted since the last run began, unless they have a fault and new settings.
	Resume bool
	// Force restarts a node even if that interrupts clients.
	Force bool
	// Ignore lists the problems that do not hold up the restart.
	Ignore []problem.Kind
	// Timeout limits each wait, and the maintenance of each node.
	Timeout time.Duration
	// GiveUpAfter, unless it is 0, replaces Timeout for the waits. A shorter maintenance would begin the repair of a slow node.
	GiveUpAfter time.Duration
	// Exec restarts a node. If it is nil, each node restarts itself.
	Exec func(context.Context, cluster.NodeID) error
	// Progress receives a line when a step begins, and repeatedly with the reason for a wait that lasts.
	Progress func(string)
}

// A Restarted describes a node after its restart.
type Restarted struct {
	Node    cluster.NodeID `json:"node"`
	Version string         `json:"version,omitempty"`
}

// A run is one call of Run or RestartOne.
type run struct {
	Options
	api  *api.Endpoints
	last survey // the latest that was complete
	// curable has the nodes that plan has found curable, until they restart. Their faults must be gone afterwards.
	curable []cluster.NodeID
	// position is the place in the run of the node that is being restarted, such as "3 of 6: ". It may be empty.
	position string
}

func (r *run) show(format string, args ...any) { r.Progress(r.position + fmt.Sprintf(format, args...)) }

// Run restarts the nodes, and spreads the floating addresses again. It stops at the first node that
// is not well in time. It returns the nodes that it has restarted, also with an error.
func Run(ctx context.Context, e *api.Endpoints, o Options) ([]Restarted, error) {
	r := &run{Options: o, api: e}
	done := []Restarted{}
	todo, err := r.plan(ctx)
	if err != nil {
		return done, fmt.Errorf("no node was restarted: %w", err)
	}
	total := len(r.last.processes)
	earlier := total - len(todo) // the nodes that the interrupted run has restarted
	if r.Resume {
		r.show("resuming after %d of %d nodes", earlier, total)
	}
	for len(todo) > 0 && err == nil {
		node := r.last.next(todo, r.curable)
		todo = slices.DeleteFunc(todo, func(id cluster.NodeID) bool { return id == node })
		r.position = fmt.Sprintf("%d of %d: ", total-len(todo), total)
		if err = r.restart(ctx, node); err == nil {
			done = append(done, Restarted{node, r.last.process(node).Version})
		}
	}
	if err == nil {
		r.position = ""
		err = r.spreadAddresses(ctx)
	}
	if err != nil {
		return done, fmt.Errorf("%w\nthe restart has stopped after %d of %d nodes: continue it with `hawser cluster restart --resume`",
			err, earlier+len(done), total)
	}
	return done, nil
}

// RestartOne restarts one node with the precautions of Run, and spreads the floating addresses again.
func RestartOne(ctx context.Context, e *api.Endpoints, node cluster.NodeID, o Options) error {
	r := &run{Options: o, api: e}
	if err := r.restart(ctx, node); err != nil {
		return err
	}
	return r.spreadAddresses(ctx)
}

func (r *run) spreadAddresses(ctx context.Context) error {
	return r.await(ctx, "the addresses to be spread", func(ctx context.Context) error {
		_, err := r.api.SpreadAddresses(ctx, api.SpreadRequest{})
		return err
	})
}

// plan waits until the cluster is well, and returns the nodes to restart.
func (r *run) plan(ctx context.Context) (todo []cluster.NodeID, _ error) {
	asking, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	switch s, err := r.api.Status(asking); {
	case err != nil:
		return nil, err
	case !s.Cluster.Member:
		return nil, fmt.Errorf("node %s is not a member of a cluster", s.Cluster.Self)
	}
	if !r.Resume {
		// The restarts are due from now on, so that a run which ends during the wait can be resumed. A node
		// that does not answer is asked again below.
		if err := r.api.PlanRestart(asking); errors.Is(err, cluster.EINVAL) {
			return nil, err
		}
	}
	if err := r.await(ctx, "the cluster to be well", r.settleFirst); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.last.processes, func(p api.Process) bool { return p.PlanFailed }) {
		r.Resume = false // the last run has restarted no node, but one that its plan has missed would look restarted
	}
	for _, p := range r.last.processes {
		if !r.Resume || p.RestartDue || slices.Contains(r.curable, p.Node) {
			todo = append(todo, p.Node)
		}
	}
	if r.Resume {
		return todo, nil
	}
	return todo, r.await(ctx, "the nodes to check their configurations", r.api.PlanRestart)
}

// restart restarts one node, and waits until the cluster is well again.
func (r *run) restart(ctx context.Context, node cluster.NodeID) error {
	err := r.await(ctx, fmt.Sprintf("node %s to be safe to stop", node), func(ctx context.Context) error { return r.prepare(ctx, node) })
	if err != nil {
		return err
	}
	r.show("restarting node %s", node)
	old := api.RestartRequest{Node: node, Process: r.last.process(node).ID}
	if r.Exec != nil {
		running, cancel := context.WithTimeout(ctx, r.Timeout)
		defer cancel()
		if err := r.Exec(running, node); err != nil {
			return fmt.Errorf("failed to restart node %s: %w", node, err)
		}
	}
	err = r.await(ctx, fmt.Sprintf("node %s to return", node), func(ctx context.Context) error { return r.replace(ctx, old) })
	if err != nil {
		return err
	}
	r.curable = slices.DeleteFunc(r.curable, func(id cluster.NodeID) bool { return id == node })
	return r.await(ctx, fmt.Sprintf("the cluster to be well after the restart of node %s", node), r.settle)
}

// prepare puts a node in maintenance, and returns nil if it may stop now.
func (r *run) prepare(ctx context.Context, node cluster.NodeID) error {
	if err := r.settle(ctx); err != nil {
		return err
	}
	_, err := r.api.BeginMaintenance(ctx, api.NodeMaintenanceRequest{Node: string(node), For: r.Timeout, Force: r.Force, Restart: true})
	if err != nil {
		return err
	}
	if r.Force {
		return nil
	}
	c, err := r.api.SafeToStop(ctx, string(node)) // the handover has taken time
	if err == nil && len(c.Reasons) > 0 {
		return fmt.Errorf("%s. Fix that, or override it with --force", strings.Join(c.Reasons, "; "))
	}
	return err
}

// replace returns nil once a node runs another process than old. Until then, it asks for the restart,
// unless something else has failed since prepare.
func (r *run) replace(ctx context.Context, old api.RestartRequest) error {
	s, err := r.survey(ctx)
	if err != nil {
		return err
	}
	switch p := s.process(old.Node); {
	case p.Error != "":
		return errors.New(p.Error)
	case p.ID != old.Process:
		return nil
	case r.Exec == nil && !p.Stopping:
		if err := s.trouble(r.Ignore, r.curable); err != nil {
			return err
		}
		if err := r.api.RestartNode(ctx, old); err != nil {
			return err
		}
	}
	return errors.New("its old process is still running")
}

// settleFirst is settle for the beginning of a run, which also finds the curable nodes.
func (r *run) settleFirst(ctx context.Context) error {
	s, err := r.survey(ctx)
	if err != nil {
		return err
	}
	r.curable = s.curable()
	return r.accept(ctx, s)
}

// settle returns nil if the cluster is well.
func (r *run) settle(ctx context.Context) error {
	s, err := r.survey(ctx)
	if err != nil {
		return err
	}
	return r.accept(ctx, s)
}

// accept returns nil if every node runs and none reports a problem. It then ends the maintenance of
// those that have restarted, even in an earlier run, unless they are to restart again.
func (r *run) accept(ctx context.Context, s survey) error {
	if err := s.trouble(r.Ignore, r.curable); err != nil {
		return err
	}
	for _, p := range s.processes {
		if s.restarting(p.Node) && !p.RestartDue && !slices.Contains(r.curable, p.Node) {
			if err := r.api.EndMaintenance(ctx, string(p.Node)); err != nil {
				return err
			}
		}
	}
	r.last = s
	return nil
}

const (
	// attemptTimeout bounds the requests of one attempt. It covers a handover and two safety checks.
	attemptTimeout = 2 * time.Minute
	// quietFor is how long a wait lasts before its reason is shown.
	quietFor = 5 * time.Second
)

// await repeats an attempt until it succeeds, is refused permanently, or has failed for too long. Most
// errors pass, because the node that answers may be the one that restarts.
func (r *run) await(ctx context.Context, what string, attempt func(context.Context) error) error {
	r.show("waiting for %s", what) // a single attempt can take minutes
	began := time.Now()
	limit := cmp.Or(r.GiveUpAfter, r.Timeout)
	for backoff := (wait.Backoff{First: 200 * time.Millisecond, Max: time.Second}); ; {
		trying, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := attempt(trying)
		cancel()
		if api.NotRunning(err) { // its advice is for a command that has never reached the server
			err = errors.New("the server that this command uses is not running")
		}
		switch waited := time.Since(began); {
		case err == nil, errors.Is(err, cluster.EINVAL), errors.Is(err, cluster.EACCES), errors.Is(err, cluster.ENOENT):
			return err
		case waited >= limit:
			return fmt.Errorf("waited %v for %s: %w", limit, what, err)
		case waited >= quietFor && ctx.Err() == nil:
			r.show("waiting for %s: %v", what, err)
		}
		if !backoff.Sleep(ctx) {
			return fmt.Errorf("interrupted while waiting for %s", what)
		}
	}
}
