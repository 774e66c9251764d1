package group

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// TransferLeadershipTo hands leadership to the voter id. A node that does not lead
// returns EAGAIN.
func (g *Group) TransferLeadershipTo(ctx context.Context, id cluster.NodeID) error {
	return await(ctx, &g.wg, func() error {
		return raftError(g.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error())
	})
}
