package cli

import (
	"log/slog"
	"os"
	"syscall"
)

// restartProcess replaces the server by a new one with the same process id, so that no
// supervisor is needed. To clients, peers and the watchdog process this is a crash: a
// graceful stop would go on using the damaged state that the restart is for.
func restartProcess(log *slog.Logger) {
	log.Warn("restarting the server")
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ())
	}
	log.Error("failed to restart the server; start it again", "err", err)
	os.Exit(1)
}
