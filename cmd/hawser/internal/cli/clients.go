package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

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
		writeClients(w, list.Clients)
		writeMissing(cmd.ErrOrStderr(), list.Missing)
	})
}

var writeClients = asList("no clients", clientRows)

func clientRows(t io.Writer, clients []monitor.Client) {
	fmt.Fprintln(t, "ADDRESS\tPROTOCOLS\tNODES\tREAD\tWRITTEN\tOPS\tIDLE\tNAME")
	for _, c := range clients {
		idle := "-"
		if c.Idle != nil {
			idle = c.Idle.String()
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n", c.Address, cmp.Or(nameList(c.Protocols), "NFSv4"), cmp.Or(nameList(c.Nodes), "-"),
			humanize.IBytes(c.Read), humanize.IBytes(c.Written), c.Ops, idle, nameList(c.Names))
	}
}

func nameList[T ~string](names []T) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, quoteUnprintable(string(name)))
	}
	return strings.Join(quoted, ",")
}
