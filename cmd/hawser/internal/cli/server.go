package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/gctune"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/memlimit"
)

func serverCommand() *cobra.Command {
	return withOverrides(&cobra.Command{
		Use:   "server",
		Short: "Run a node in the foreground until SIGTERM or Ctrl-C",
		Long: "Run a node in the foreground until SIGTERM or Ctrl-C. SIGHUP reloads its configuration, as\n" +
			"`hawser config check --reload` does.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			hangups := make(chan os.Signal, 1) // one that arrives during the start waits here
			signal.Notify(hangups, syscall.SIGHUP)
			defer signal.Stop(hangups)
			source, program := configOf(cmd), findProgram()
			c, err := source.load()
			if err != nil {
				return fmt.Errorf("invalid configuration:\n%w", err)
			}
			if err := disk.CheckDataMounted(c.Node.Data); err != nil {
				return err
			}
			output := openLog(c.Log)
			defer func() { err = output.Finish(err) }()
			log := output.Logger
			gctune.LimitMemory(memlimit.Bytes())
			if lock, err := disk.LockDir(c.Node.Data); err == nil { // the start reports why it cannot be locked
				if err := errors.Join(member.FreeSpaceToStart(c.Node.Data), lock.Close()); err != nil {
					log.Error("failed to free the space that a start needs", "err", err)
				}
			}
			// The node starts without a disk that it cannot use, and reports it.
			required := c
			required.Node.Disks = nil
			if err := required.CheckFolders(); err != nil {
				return err
			}
			for _, warning := range c.Warnings {
				log.Warn("check the configuration", "reason", warning)
			}
			if err := node.RaiseOldLevel(cmd.Context(), c, log, func() { notifyReady(log) }); err != nil {
				if cmd.Context().Err() != nil { // a signal has ended the wait
					return nil
				}
				return err
			}
			// /proc/self/exe is this program, even if an upgrade has replaced its file.
			beside := watchdog.New(log, append([]string{"/proc/self/exe", sentinelVerb}, source.flags()...)...)
			n, err := node.Start(c, cmd.Root().Version, beside, log, node.WithPortmapper(), node.WithRestart(func() { restartProcess(log) }),
				node.WithSource(source.load), node.WithLogLevel(output.SetLevel), node.WithLogOutput(output),
				node.WithRestartCheck(func(ctx context.Context) error { return program.check(ctx, source) }))
			if err != nil {
				beside.Close()
				return err
			}
			notifyReady(log)
			go reloadOn(cmd.Context(), hangups, n) // nothing waits for it, because reading a file may hang
			var fault error
			var exit maintenance.Exit
			select {
			case exit = <-n.Exits():
			case <-cmd.Context().Done():
			case <-n.LeftOut():
				fault = n.LeftOutBy()
			}
			log.Info("stopping")
			finished, err := shutDown(n.Close, n.Sickness)
			if finished {
				beside.Close() // otherwise the watchdog process cleans up, as after a crash
			}
			if exit == 0 || cmd.Context().Err() != nil { // a signal overrides a restart
				return errors.Join(fault, err)
			}
			if err != nil {
				log.Error("failed to stop gracefully", "err", err)
			}
			if exit == maintenance.PowerDown {
				return poweredDown
			}
			output.Flush()
			return program.exec()
		},
	})
}

// notifyReady tells systemd, if that has started this process, that the server answers commands.
// NOTIFY_SOCKET stays set, because a server can replace itself before it is ready.
func notifyReady(log *slog.Logger) {
	const unsetEnvironment = false
	if _, err := daemon.SdNotify(unsetEnvironment, daemon.SdNotifyReady); err != nil {
		log.Warn("failed to tell systemd that the server has started", "err", err)
	}
}

// openLog returns the log of a process that must outlive the reader of its standard error.
func openLog(c conf.Log) *logging.Log {
	// Go ends a process whose standard error is a broken pipe, unless it catches the signal. If the
	// signal were ignored instead, hooks would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	log := logging.New(c, os.Stderr)
	slog.SetDefault(log.Logger) // for the libraries that use package log
	return log
}

// reloadOn reloads a node's configuration after each signal, until ctx ends.
func reloadOn(ctx context.Context, signals <-chan os.Signal, n *node.Node) {
	for {
		select {
		case <-signals:
			_, _ = n.Reload() // it logs the outcome
		case <-ctx.Done():
			return
		}
	}
}
