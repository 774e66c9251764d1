package maintenance

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Config holds what a Process needs of its node.
type Config struct {
	Member  *member.Node
	Peer    *peer.Endpoint
	Version string
	// Problems returns those in the node's own status.
	Problems func() problem.List
	// Changed returns the settings that a restart would change, or nil if that is unknown when its context ends.
	Changed func(context.Context) []string
	// CheckRestart returns an error if the server would not start again. It may be nil.
	CheckRestart func(context.Context) error
	// StopServing closes the front-end permanently, and returns when that has finished its requests.
	StopServing func(context.Context) error
	Logger      *slog.Logger
}

// An Exit is the way in which a process has been asked to end.
type Exit int

// The exits.
const (
	Restart Exit = iota + 1
	PowerDown
)

// A Process is this node's server process, as other nodes control it.
type Process struct {
	cfg   Config
	id    string
	exits chan Exit

	restartDue   atomic.Bool
	planFailed   atomic.Bool
	stopping     atomic.Bool
	coordinating atomic.Int32 // power-downs in progress

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	mu     sync.Mutex // orders the start of a request against Close
	wg     sync.WaitGroup
}

// NewProcess returns a Process that does not answer other nodes yet.
func NewProcess(cfg Config) *Process {
	p := &Process{cfg: cfg, id: rand.Text(), exits: make(chan Exit, 1)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Serve answers other nodes until Close.
func (p *Process) Serve() {
	p.cfg.Peer.Handle(peer.ServiceAdmin, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
		return req.ServeJSON(ctx, func(ctx context.Context, q request) (api.Process, error) { return p.execute(ctx, req.From, q) })
	})
}

// Close cancels the requests in progress, waits for them, and refuses others.
func (p *Process) Close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.wg.Wait()
}

// Exits delivers the request to end. The owner of the node must then close it.
func (p *Process) Exits() <-chan Exit { return p.exits }

// An action is what a request asks for. Nodes compare these values: never change them.
type action string

const (
	inspect action = "inspect"
	plan    action = "plan"    // make a restart due, and check that it would work
	restart action = "restart" // check, and restart
	flush   action = "flush"   // stop serving clients, and exit within abandonedAfter
	halt    action = "halt"    // exit now
)

// A request goes to the Process of a node, which replies with an api.Process.
type request struct {
	Node    cluster.NodeID `json:"node"` // the intended receiver
	Action  action         `json:"action"`
	Process string         `json:"process,omitempty"` // the one to restart
}

const (
	inspectTimeout = 5 * time.Second
	// actionTimeout exceeds the time for which a front-end tries to flush.
	actionTimeout = 20 * time.Second
	// replyWait lets the reply and the audit record of a request get out before the process ends.
	replyWait = 500 * time.Millisecond
	// abandonedAfter is how long a process that has flushed waits for the rest of the power-down.
	abandonedAfter = time.Minute
	// askAtOnce bounds the calls of one command.
	askAtOnce = 256
)

// admit counts a request in wg, unless the Process is closed.
func (p *Process) admit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.wg.Add(1)
	return true
}

// execute carries out a request of a node, which may be this one.
func (p *Process) execute(ctx context.Context, from cluster.NodeID, q request) (api.Process, error) {
	self := p.cfg.Member.Self()
	if q.Node != self {
		return api.Process{}, cluster.EAGAIN.Errorf("node %s answers at its address", self)
	}
	if !p.admit() {
		return api.Process{}, cluster.EAGAIN.Errorf("its server is stopping")
	}
	defer p.wg.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()

	var err error
	reply := api.Process{Node: self, ID: p.id, Version: p.cfg.Version}
	switch q.Action {
	case inspect:
		reply.Problems = p.cfg.Problems()
		if len(reply.Problems) > 0 {
			reading, cancel := context.WithTimeout(ctx, inspectTimeout/2)
			defer cancel()
			reply.Changed = p.cfg.Changed(reading)
		}
	case plan:
		p.restartDue.Store(true)
		p.planFailed.Store(false)
		err = p.checkRestart(ctx)
	case restart:
		err = p.restart(ctx, from, q.Process)
	case flush:
		p.cfg.Logger.Info("this node stops serving for a power-down", event.Node.Attr(), "peer", from)
		p.exitAfter(abandonedAfter, PowerDown)
		err = p.cfg.StopServing(ctx)
	case halt:
		p.exitAfter(replyWait, PowerDown)
	default:
		err = cluster.ENOTSUP.Errorf("its release does not know the action %q", q.Action)
	}
	reply.RestartDue, reply.Stopping = p.restartDue.Load(), p.stopping.Load() || p.coordinating.Load() > 0
	reply.PlanFailed = p.planFailed.Load()
	return reply, err
}

func (p *Process) checkRestart(ctx context.Context) error {
	if p.cfg.CheckRestart == nil {
		return nil
	}
	err := p.cfg.CheckRestart(ctx)
	if err != nil && ctx.Err() == nil {
		return cluster.EINVAL.Errorf("its server would not start again: %v", err)
	}
	return err
}

// restart does nothing if another process was meant, or if this one is already stopping.
func (p *Process) restart(ctx context.Context, from cluster.NodeID, id string) error {
	if id != p.id || p.stopping.Load() {
		return nil
	}
	if err := p.checkRestart(ctx); err != nil {
		return err
	}
	p.cfg.Logger.Info("this node restarts on request", event.Node.Attr(), "peer", from)
	p.exitAfter(replyWait, Restart)
	return nil
}

// exitAfter delivers an exit after a delay, unless another is first. Only an admitted request may call it.
func (p *Process) exitAfter(delay time.Duration, exit Exit) {
	p.stopping.Store(true)
	p.wg.Go(func() {
		if !wait.Sleep(p.ctx, delay) {
			return
		}
		select {
		case p.exits <- exit:
		default:
		}
	})
}

// ask sends a request to a node. Its error names the node.
func (p *Process) ask(ctx context.Context, node registry.Node, q request) (reply api.Process, err error) {
	timeout := actionTimeout
	if q.Action == inspect || node.State == registry.NodeDown {
		timeout = inspectTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	q.Node = node.ID
	if node.ID == p.cfg.Member.Self() {
		reply, err = p.execute(ctx, node.ID, q)
	} else {
		reply, err = p.cfg.Peer.CallJSON[api.Process](ctx, peer.Target{Addr: node.PeerAddr, Service: peer.ServiceAdmin}, q)
	}
	if err != nil {
		return api.Process{Node: node.ID}, fmt.Errorf("node %s: %w", node.ID, err)
	}
	return reply, nil
}

// askAll asks nodes in parallel, and returns the reply and the error of each.
func (p *Process) askAll(ctx context.Context, nodes []registry.Node, a action) ([]api.Process, []error) {
	replies, faults := make([]api.Process, len(nodes)), make([]error, len(nodes))
	var g errgroup.Group
	g.SetLimit(askAtOnce)
	for i, node := range nodes {
		g.Go(func() error {
			replies[i], faults[i] = p.ask(ctx, node, request{Action: a})
			return nil
		})
	}
	_ = g.Wait() // the errors are in faults
	return replies, faults
}

func members(r registry.View) []registry.Node {
	return slices.DeleteFunc(r.Nodes(), func(n registry.Node) bool { return n.State == registry.NodeRemoved })
}

// askMembers asks every member.
func (p *Process) askMembers(ctx context.Context, a action) ([]api.Process, []error, error) {
	r, err := p.cfg.Member.Registry()
	if err != nil {
		return nil, nil, err
	}
	replies, faults := p.askAll(ctx, members(r), a)
	return replies, faults, nil
}

// List describes the process of every member. It needs no quorum.
func (p *Process) List(ctx context.Context) ([]api.Process, error) {
	list, faults, err := p.askMembers(ctx, inspect)
	for i, fault := range faults {
		if fault != nil {
			list[i].Error = fault.Error()
		}
	}
	return list, err
}

// PlanRestart makes the restart of every member due. It fails if one would not start again.
func (p *Process) PlanRestart(ctx context.Context) error {
	_, faults, err := p.askMembers(ctx, plan)
	err = errors.Join(append(faults, err)...)
	p.planFailed.Store(err != nil)
	return err
}

// RestartNode makes a node restart. It returns before the node has stopped.
func (p *Process) RestartNode(ctx context.Context, req api.RestartRequest) error {
	r, err := p.cfg.Member.Registry()
	if err != nil {
		return err
	}
	node, ok := r.Node(req.Node)
	if !ok || node.State == registry.NodeRemoved {
		return cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", req.Node)
	}
	_, err = p.ask(ctx, node, request{Action: restart, Process: req.Process})
	return err
}
