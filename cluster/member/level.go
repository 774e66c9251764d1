package member

import (
	"log/slog"
	"os"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fatal"
)

// Level implements [Node.Level].
func (nf *nodeFile) Level() cluster.Level {
	return max(cluster.Level(nf.level.Load()), cluster.Level1)
}

// exitOnUnknown returns the fsm.Options.OnUnknown of a running replica. It ends the
// process at once: a graceful stop would wait for commands that can never be applied.
func exitOnUnknown(log *slog.Logger) func(error) {
	return func(err error) {
		log.ErrorContext(fatal.Context(), "stopping: cannot apply a committed command", "err", err)
		os.Exit(1)
	}
}
