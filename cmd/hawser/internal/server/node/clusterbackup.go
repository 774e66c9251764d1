package node

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/internal/runner"
)

// startClusterBackups runs the backups of the whole cluster while this node leads group 0.
func (n *Node) startClusterBackups() {
	worker := n.backend.ClusterBackups(apply.DumpForBackup, n.log)
	job := runner.Job{
		Name: "cluster backup", Every: time.Second, Quiet: true,
		Leads: n.leadsCluster,
		Step: func(ctx context.Context) error {
			r, err := n.member.Registry()
			if err != nil {
				return err
			}
			return worker.Step(ctx, r)
		},
	}
	n.wg.Go(func() { n.runner.Run(n.ctx, job) })
}

// leadsCluster reports whether this node leads group 0.
func (n *Node) leadsCluster() bool {
	zero, err := n.member.Replica(cluster.ClusterGroup)
	return err == nil && zero.Group.IsLeader()
}
