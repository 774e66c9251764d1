package node

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// checkRDMAEvery is how often a node looks at its RDMA devices and listeners.
const checkRDMAEvery = time.Second

// watchRDMA keeps rdmaState current. Reading a device's state can block, which a heartbeat must not.
func (n *Node) watchRDMA() {
	for wait.Sleep(n.ctx, checkRDMAEvery) {
		if f := n.frontEnd(); f != nil {
			n.rdmaFailing.Store(!f.ServesRDMA())
		}
	}
}

func usesRDMA(c conf.Config) bool {
	return slices.Contains(c.Node.Roles, "nfs") && len(c.Listen.RDMA) > 0
}

// rdmaState implements member.Config.RDMA.
func (n *Node) rdmaState() member.RDMAState {
	switch {
	case !usesRDMA(n.conf):
		return ""
	case n.rdmaFailing.Load():
		return member.RDMAFailing
	}
	return member.RDMAServing
}
