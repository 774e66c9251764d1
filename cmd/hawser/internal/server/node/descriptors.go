package node

import (
	"time"

	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/wait"
)

// keepDescriptors restores the reserve of file descriptors if the process's limit is lowered.
func (n *Node) keepDescriptors() {
	for wait.NextTick(n.ctx, time.Second) {
		descriptors.Shed()
	}
}
