package node

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/vfs"
)

// newSelfService returns what serves the directory .hawser for all front-ends of this process.
func (n *Node) newSelfService() *selfservice.Service {
	return selfservice.New(selfservice.Config{
		Member: n.member, Audit: n.audit,
		Warm: func(ctx context.Context, v *member.Volume, root cluster.Attr, user warm.User) ([]api.WarmResult, error) {
			return n.backend.WarmAs(ctx, v, root, user) // the backend is built later, but before any front-end
		},
		AnnounceEpoch: func(ctx context.Context, dir vfs.File, uid uint32) error {
			return n.backend.AnnounceEpoch(ctx, dir, uid)
		},
		Admit: func(ctx context.Context, uid uint32) {
			if fs := n.fileSystem(); fs != nil {
				fs.Admit(ctx, uid)
			}
		},
	})
}

// listJobs returns this node's background jobs and its users' warm-ups.
func (n *Node) listJobs() []runner.Status { return append(n.jobs.List(), n.users.WarmUps()...) }
