package cli

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
)

// sentinelVerb is the subcommand that runs the watchdog process.
const sentinelVerb = "sentinel"

// exitNoticeTimeout bounds the delivery of the process-exit notice. It is short, because a
// service restarts only after all of its processes have exited.
const exitNoticeTimeout = 2 * time.Second

func sentinelCommand() *cobra.Command {
	return withOverrides(&cobra.Command{
		Use:    sentinelVerb,
		Short:  "Run the watchdog process of a server (internal)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			c, err := configOf(cmd).loadForClient()
			if err != nil {
				return err
			}
			// Use another process name, so that killing every process named hawser spares the
			// watchdog.
			_ = os.WriteFile("/proc/self/comm", []byte(sentinelVerb), 0)
			output := openLog(c.Log)
			defer func() { err = output.Finish(err) }()
			log := output.Logger
			holder, err := address.New(address.Config{Interface: c.Addresses.Interface, Logger: log})
			if err != nil {
				return err
			}
			return watchdog.Run(watchdog.Duties{
				TakeOff: holder.Clean,
				Tell: func(o member.Obituary) error {
					ctx, cancel := context.WithTimeout(context.Background(), exitNoticeTimeout)
					defer cancel()
					return o.Send(ctx)
				},
			}, log)
		},
	})
}
