package node

import (
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/diskcache"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// startCaches creates the disk cache, which outlives front-ends, and serves cache requests.
func (n *Node) startCaches() *warm.Service {
	if c := n.conf.Cache; c.Disk != "" {
		n.ssd = diskcache.New(diskcache.Config{
			Dir: c.Disk, Size: int64(c.DiskSize), IndexMemory: int64(c.DiskIndex), Faults: &n.faults, Logger: n.log,
		})
	}
	s := &warm.Service{Member: n.member, Peer: n.peer, FS: n.fileSystem}
	n.peer.Handle(peer.ServiceCache, s.Handle)
	return s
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
