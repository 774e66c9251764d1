package node

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/diskcache"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/home"
)

// startCaches creates the disk cache, which outlives front-ends, and serves cache requests.
func (n *Node) startCaches() *warm.Service {
	if c := n.conf.Cache; c.Disk != "" {
		n.ssd = diskcache.New(diskcache.Config{
			Dir: c.Disk, NodeDir: n.conf.Node.Data, Size: int64(c.DiskSize), IndexMemory: int64(c.DiskIndex),
			Faults: &n.faults, Logger: n.log,
		})
	}
	n.homes = home.New(home.Config{Self: n.member.Self(), Members: n.data.Homes, Call: n.data.CallHome, Logger: n.log})
	n.peer.Handle(peer.ServiceHome, home.Server(n.readForPeer).Handle)
	s := &warm.Service{Member: n.member, Peer: n.peer, FS: n.fileSystem, Homes: n.data.Homes, ShareEpoch: n.users.ShareEpoch}
	n.peer.Handle(peer.ServiceCache, s.Handle)
	return s
}

// readForPeer is the node's home.Server.
func (n *Node) readForPeer(ctx context.Context, q home.Request) (home.Reply, error) {
	fs := n.fileSystem()
	if fs == nil {
		return home.Reply{}, cluster.EAGAIN.Errorf("node %s has no running front-end", n.member.Self())
	}
	return fs.ReadForPeer(ctx, q)
}

// diskTier returns the disk cache, or nil if there is none. The node must be a member.
func (n *Node) diskTier() blobcache.Tier {
	if n.ssd == nil {
		return nil
	}
	// This id includes the last recovery, after which blob ids may be reused.
	n.ssd.Start(n.member.Obituary().Cluster)
	return n.ssd
}
