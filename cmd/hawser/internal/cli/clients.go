package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

func clientsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "clients", Short: "List the cluster's NFS clients", Args: cobra.NoArgs,
		Long: "List the addresses that hold an NFSv4 lease or sent a request in the last hour. Each node counts\n" +
			"from when it first saw the client.",
		Example: "  hawser clients\n  hawser clients -o json",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (monitor.Clients, error) { return c.Clients(ctx) }, func(w io.Writer, list monitor.Clients) {
		t := listing.Clients(list)
		writeListing(w, t)
		writeEach(cmd.ErrOrStderr(), "warning:", t.Warnings)
	})
}
