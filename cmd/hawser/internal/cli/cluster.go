package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func clusterCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "cluster", Short: "Create, join, secure, inspect, restart, stop or recover a cluster"}
	cmd.PersistentFlags().Duration("timeout", 2*time.Minute, "how long to wait")
	cmd.AddCommand(clusterInit(), clusterJoin(), clusterToken(), clusterSecure(), clusterConfirmTime(), clusterDump(), statusCommand(), clusterRestart(), clusterStop(), clusterRecover())
	return withSocket(cmd)
}

func clusterInit() *cobra.Command {
	cmd := &cobra.Command{Use: "init [KEY=VALUE...]", Short: "Create a secure cluster on this node, with a volume named main", Args: cobra.ArbitraryArgs}
	var req api.InitRequest
	cmd.Flags().StringVar(&req.Name, "name", "hawser", "the cluster's name")
	cmd.Flags().BoolVar(&req.Secure, "secure", true, "require mutual TLS between nodes and a token to join, and export nothing")
	insecure := cmd.Flags().Bool("insecure", false, "create an open cluster, which any host can join, and in which any host is root on every file")
	cmd.MarkFlagsMutuallyExclusive("secure", "insecure")
	classOf := newVolumeFlags(cmd)
	return action(cmd, flagTimeout, func(ctx context.Context, c *call) (err error) {
		if req.Class, err = classOf(c.args); err != nil {
			return err
		}
		req.Secure = req.Secure && !*insecure
		if refusal := c.Init(ctx, req); refusal != nil {
			return c.announce(checkRepeatedInit(ctx, c.Client, req, refusal), "This node is already a member of cluster %q. Nothing was changed.", req.Name)
		}
		if req.Secure {
			return c.announce(nil, "Secure cluster created. Run `hawser cluster token` here. On each other node, run\n"+
				"`hawser cluster join ADDRESS --token-file FILE` with this node's listen.peer address.\n"+
				"Nothing is exported yet: give clients access with `hawser export add`.")
		}
		return c.announce(nil, "Open cluster created. On each other node, run `hawser cluster join ADDRESS` with this node's listen.peer address.\n%s\n"+
			"notice: any host that reaches the NFS port is root on every file; restrict that with `hawser export set`", openClusterNotice)
	})
}

func clusterConfirmTime() *cobra.Command {
	cmd := &cobra.Command{
		Use: "confirm-time", Short: "Accept the nodes' time after a jump or a long outage", Args: cobra.NoArgs,
		Long: "After most clocks have jumped, or all nodes were stopped, deletions wait for up to a day.\n" +
			"This command ends the wait, so that whatever is due by the clocks is deleted. Check the date\n" +
			"on the nodes first.",
	}
	return action(cmd, flagTimeout, func(ctx context.Context, c *call) error {
		return c.announce(c.ConfirmTime(ctx), "The time is confirmed. Deletions that were held back resume.")
	})
}

func clusterJoin() *cobra.Command {
	cmd := &cobra.Command{
		Use: "join ADDRESS", Short: "Join this node to an existing cluster", Args: cobra.ExactArgs(1),
		Long: "Join the cluster of the node at ADDRESS (HOST[:PORT]). That needs a token from\n`hawser cluster token`, unless the cluster is open.\n\n" +
			"After all nodes have changed their peer addresses, run it on every node but one, with the\n" +
			"new address of that one. The nodes keep their data and resume when they have a quorum.",
	}
	return joinCommand(cmd, flagTimeout, func(ctx context.Context, c *call, req api.JoinRequest) error {
		return c.announce(c.Join(ctx, req), "This node is a member now. `hawser status` shows the cluster.")
	})
}
