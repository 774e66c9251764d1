package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
)

func upgradeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Show and raise the cluster's feature level",
		Long: "The feature level decides which commands and storage formats the cluster uses. To upgrade,\n" +
			"install the new release on every node, run `hawser cluster restart`, and then `hawser upgrade finish`.\n" +
			"Until then, every node can be rolled back to the previous release.",
	}
	cmd.PersistentFlags().Duration("timeout", time.Minute, "how long to wait")
	status := &cobra.Command{Use: "status", Short: "Show the feature level of the cluster and of each node", Args: cobra.NoArgs}
	finish := &cobra.Command{
		Use: "finish", Short: "Raise the cluster to the newest feature level; this cannot be undone", Args: cobra.NoArgs,
		Long: "Raise the cluster to the newest feature level. Every node must be up and run the new release.\n" +
			"Afterwards, older releases can neither start on a node's data nor connect to the cluster.\n" +
			"If the command is interrupted, run it again on any node.",
	}
	cmd.AddCommand(
		report(status, flagTimeout, func(ctx context.Context, c *call) (member.UpgradeStatus, error) { return c.UpgradeStatus(ctx) }, writeUpgrade),
		report(finish, flagTimeout, func(ctx context.Context, c *call) (member.UpgradeStatus, error) { return c.FinishUpgrade(ctx) }, writeUpgrade),
	)
	askOnTerminal(finish, lossOfRollback)
	return withSocket(cmd)
}

func lossOfRollback(ctx context.Context, c *call) []string {
	if s, err := c.UpgradeStatus(ctx); err == nil && (s.Finishing || s.Level >= s.Target) {
		return nil // it is lost already
	}
	return []string{"once the upgrade is finished, no node can be rolled back to the previous release"}
}

func writeUpgrade(w io.Writer, s member.UpgradeStatus) {
	fmt.Fprintf(w, "Cluster feature level: %d (this node supports %d)\n\n", s.Level, s.Target)
	t := newTable(w)
	fmt.Fprintln(t, "NODE\tUSES\tSUPPORTS\t")
	for _, n := range s.Nodes {
		if n.Error != "" {
			fmt.Fprintf(t, "%s\t?\t?\t%s\n", n.Node, n.Error)
		} else {
			fmt.Fprintf(t, "%s\t%d\t%d\t\n", n.Node, n.Level, n.Supported)
		}
	}
	t.flush()
	switch {
	case s.Finishing:
		fmt.Fprintln(w, "\nThe upgrade is partly finished and cannot be rolled back. Run `hawser upgrade finish` again.")
	case s.Level >= s.Target:
		fmt.Fprintf(w, "\nNo upgrade is pending. Releases that do not support level %d are refused.\n", s.Level)
	case len(s.Blockers) == 0:
		fmt.Fprintf(w, "\nAll nodes support level %d. Run `hawser upgrade finish` to enable it; until then you can roll back.\n", s.Target)
	default:
		fmt.Fprintln(w, "\nThe upgrade cannot be finished yet:")
	}
	writeEach(w, " ", s.Blockers)
	writeEach(w, "notice:", s.Notices)
}
