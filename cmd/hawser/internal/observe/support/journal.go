package support

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
)

const journalTimeout = 10 * time.Second

// journalArgs select the last lines that the unit's processes have written to their standard error, and those of systemd
// about the unit. The option --unit would add core dumps, and whatever a takeover hook has sent to syslog.
var journalArgs = []string{
	"--no-pager", "--quiet", "--all", "--output=cat", "--lines=5000",
	"_SYSTEMD_UNIT=hawser.service", "_TRANSPORT=stdout", "+", "_PID=1", "UNIT=hawser.service",
}

// Journal returns what a bundle may hold of the end of this machine's journal. Unlike a server's
// memory, the journal has the output of the earlier processes, and so the reason for a crash.
func Journal(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()
	var out logging.Tail
	cmd := exec.CommandContext(ctx, "journalctl", journalArgs...)
	cmd.Stdout, cmd.WaitDelay = &out, time.Second
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("journalctl has failed: %w", err)
	}
	return FilterLog(out.Lines()), nil
}
