package node

import (
	"context"

	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/internal/problem"
)

// WithRestartCheck sets maintenance.Config.CheckRestart, for a node that has a process of its own.
func WithRestartCheck(check func(context.Context) error) Option {
	return func(n *Node) { n.checkRestart = check }
}

// Exits delivers an administrator's request to restart or stop this node. The caller must then close it.
func (n *Node) Exits() <-chan maintenance.Exit { return n.process.Exits() }

func (n *Node) newProcess() *maintenance.Process {
	return maintenance.NewProcess(maintenance.Config{
		Member: n.member, Peer: n.peer, Version: n.version, CheckRestart: n.checkRestart, StopServing: n.serving.stop, Logger: n.log,
		Problems: func() problem.List { return n.backend.LocalStatus().Cluster.Details },
		Changed:  n.changedSettings,
	})
}

func (n *Node) startMaintenance() {
	n.process.Serve()
	for _, job := range n.process.Jobs() {
		n.wg.Go(func() { n.runner.Run(n.ctx, job) })
	}
}

// A servingRun is the call of Node.run, which a power-down ends before the rest of the node.
type servingRun struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // is set before done is closed
}

func (n *Node) startServing() {
	ctx, cancel := context.WithCancel(n.ctx)
	n.serving.cancel, n.serving.done = cancel, make(chan struct{})
	n.wg.Go(func() {
		defer close(n.serving.done)
		n.serving.err = n.run(ctx)
	})
}

// stop closes the front-end, and waits until that has finished its requests.
func (s *servingRun) stop(ctx context.Context) error {
	s.cancel()
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
