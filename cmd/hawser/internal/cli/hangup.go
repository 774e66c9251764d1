package cli

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

// cleanUpOnHangup makes the loss of the terminal interrupt cmd like Ctrl-C, so that cmd removes
// its files. Under nohup, the command continues.
func cleanUpOnHangup(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if signal.Ignored(syscall.SIGHUP) {
			return run(cmd, args)
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
		defer stop()
		// A hangup also ends a reader such as tee, and the next message must not kill the program.
		brokenPipes := make(chan os.Signal, 1)
		signal.Notify(brokenPipes, syscall.SIGPIPE)
		defer signal.Stop(brokenPipes)
		cmd.SetContext(ctx)
		return run(cmd, args)
	}
	return cmd
}
