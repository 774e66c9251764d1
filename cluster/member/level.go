package member

import (
	"log/slog"
	"os"

	"github.com/hawserfs/hawser/cluster"
)

// Level returns the cluster's feature level as this node has recorded it on disk,
// or Level1 if the node is not a member. It is valid before any group opens, never
// falls, even across restarts, and may briefly lag behind group 0. It takes no lock.
func (n *Node) Level() cluster.Level {
	return max(cluster.Level(n.level.Load()), cluster.Level1)
}

// exitOnUnknown returns the fsm.Options.OnUnknown of a running replica. It ends the
// process at once: a graceful stop would wait for commands that can never be applied.
func exitOnUnknown(log *slog.Logger) func(error) {
	return func(err error) {
		log.Error("stopping: cannot apply a committed command", "err", err)
		os.Exit(1)
	}
}
