package cli

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
)

// sentinelVerb is what the server runs beside itself.
const sentinelVerb = "sentinel"

// obituaryTimeout bounds how long the other nodes are told of the server's end.
// A service is started again only when all of its processes have ended.
const obituaryTimeout = 2 * time.Second

func (s *shared) sentinel() *cobra.Command {
	return s.setFlag(&cobra.Command{
		Use:    sentinelVerb,
		Short:  "Run the watchdog process of a server (internal)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c, err := s.load()
			if err != nil {
				return err
			}
			// Who kills all processes of the name hawser means the servers.
			_ = os.WriteFile("/proc/self/comm", []byte(sentinelVerb), 0)
			log := logging.New(c.Log, os.Stderr)
			holder, err := address.New(address.Config{Interface: c.Addresses.Interface, Logger: log})
			if err != nil {
				return err
			}
			return watchdog.Run(watchdog.Duties{
				TakeOff: holder.Clean,
				Tell: func(o member.Obituary) error {
					ctx, cancel := context.WithTimeout(context.Background(), obituaryTimeout)
					defer cancel()
					return o.Send(ctx)
				},
			}, log)
		},
	})
}
