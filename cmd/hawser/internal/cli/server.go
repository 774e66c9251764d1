package cli

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
)

func serverCommand() *cobra.Command {
	return withOverrides(&cobra.Command{
		Use:   "server",
		Short: "Run a node in the foreground until SIGTERM or Ctrl-C",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			source := configOf(cmd)
			c, err := source.load()
			if err != nil {
				return fmt.Errorf("invalid configuration:\n%w", err)
			}
			log := logging.New(c.Log, os.Stderr)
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
			args := []string{"/proc/self/exe", sentinelVerb, "--config", source.file()}
			for _, o := range source.overrides {
				args = append(args, "--set="+o)
			}
			// /proc/self/exe is this program, even if an upgrade has replaced its file.
			beside := watchdog.New(log, args...)
			n, err := node.Start(c, cmd.Root().Version, beside, log, node.WithPortmapper(), node.WithRestart(func() { restartProcess(log) }))
			if err != nil {
				beside.Close()
				return err
			}
			n.Configured(source.load)
			var fault error
			select {
			case <-cmd.Context().Done():
			case <-n.LeftOut():
				fault = n.LeftOutBy()
			}
			log.Info("stopping")
			finished, err := shutDown(n.Close, n.Sickness)
			if finished {
				beside.Close() // otherwise the watchdog process cleans up, as after a crash
			}
			return errors.Join(fault, err)
		},
	})
}
