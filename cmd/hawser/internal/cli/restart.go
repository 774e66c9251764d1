package cli

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/fatal"
)

// poweredDown is the exit status of a server after `hawser cluster stop`. hawser.service does not restart it.
const poweredDown ExitStatus = 100

// restartProcess replaces the server by a new one with the same process id, so that no
// supervisor is needed. To clients, peers and the watchdog process this is a crash: a
// graceful stop would go on using the damaged state that the restart is for.
func restartProcess(log *slog.Logger) {
	log.WarnContext(fatal.Context(), "restarting the server")
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ())
	}
	log.ErrorContext(fatal.Context(), "failed to restart the server; start it again", "err", err)
	os.Exit(1)
}

// An installedProgram is the path by which this process was started. An upgrade puts the new program
// there, whether it replaces the file or changes a symbolic link.
type installedProgram string

// findProgram must be called at the start, while that path still leads to the running program.
func findProgram() installedProgram {
	running, _ := os.Executable() // without it, the check of a restart fails
	named, err := exec.LookPath(os.Args[0])
	if err == nil {
		named, err = filepath.Abs(named)
	}
	if err != nil {
		return installedProgram(running)
	}
	if target, err := filepath.EvalSymlinks(named); err != nil || target != running {
		return installedProgram(running)
	}
	return installedProgram(named)
}

// check runs the program's `config check` on a server's configuration.
func (p installedProgram) check(ctx context.Context, source configSource) error {
	check := exec.CommandContext(ctx, string(p), append([]string{"config", "check"}, source.flags()...)...)
	check.WaitDelay = time.Second
	if out, err := check.CombinedOutput(); err != nil {
		return fmt.Errorf("`%s config check` fails (%w): %s", p, err, bytes.TrimSpace(out))
	}
	return nil
}

// exec replaces this process by the program, with the same arguments. It returns only if that fails.
func (p installedProgram) exec() error {
	err := syscall.Exec(string(p), os.Args, os.Environ())
	return fmt.Errorf("failed to restart %s: %w", p, err)
}
