package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (s *shared) cluster() *cobra.Command {
	cmd := &cobra.Command{Use: "cluster", Short: "Create, join, secure, inspect or recover a cluster"}
	client := s.admin(cmd)
	limit := 2 * time.Minute
	cmd.PersistentFlags().DurationVar(&limit, "timeout", limit, "how long to wait")
	var init api.InitRequest
	var initClass func([]string) (api.Class, error)
	initCmd := &cobra.Command{
		Use: "init [KEY=VALUE...]", Short: "Create a cluster on this node, with a volume named main", Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if init.Class, err = initClass(args); err != nil {
				return err
			}
			return with(cmd.Context(), limit, client, func(ctx context.Context, c *api.Client) error {
				if err := c.Init(ctx, init); err != nil {
					return err
				}
				if init.Secure {
					fmt.Fprintln(cmd.OutOrStdout(), "Secure cluster created. Run `hawser cluster token` here. On each other node, run\n"+
						"`hawser cluster join ADDRESS --token-file FILE` with this node's listen.peer address.\n"+
						"Nothing is exported yet: give clients access with `hawser export add`.")
					return nil
				}
				fmt.Fprintln(cmd.OutOrStdout(), "Cluster created. On each other node, run `hawser cluster join ADDRESS` with this node's listen.peer address.")
				fmt.Fprintln(cmd.OutOrStdout(), openClusterNotice)
				fmt.Fprintln(cmd.OutOrStdout(), "notice: any host that reaches the NFS port is root on every file; restrict that with `hawser export set`")
				return nil
			})
		},
	}
	initCmd.Flags().StringVar(&init.Name, "name", "hawser", "the cluster's name")
	initCmd.Flags().BoolVar(&init.Secure, "secure", false, "require mutual TLS between nodes and a token to join, and export nothing")
	initClass = newVolumeFlags(initCmd)
	var j joiner
	cmd.AddCommand(initCmd, j.flags(&cobra.Command{
		Use: "join ADDRESS", Short: "Join this node to an existing cluster", Args: cobra.ExactArgs(1),
		Long: "Join the cluster of the node at ADDRESS (HOST[:PORT]). A secure cluster needs a token from\n`hawser cluster token`.\n\n" +
			"After all nodes have changed their peer addresses, run it on every node but one, with the\n" +
			"new address of that one. The nodes keep their data and resume when they have a quorum.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), limit, client, func(ctx context.Context, c *api.Client) error {
				if err := j.join(ctx, c, args[0]); err != nil {
					return err
				}
				fmt.Fprintln(cmd.OutOrStdout(), "This node is a member now. `hawser status` shows the cluster.")
				return nil
			})
		},
	}))
	cmd.AddCommand(s.clusterToken(client, &limit), s.clusterSecure(client, &limit), s.clusterDump(client, &limit), s.status(), s.recover())
	return cmd
}

// with calls fn with an admin client and a timeout.
func with(ctx context.Context, limit time.Duration, client func() (*api.Client, error), fn func(context.Context, *api.Client) error) error {
	c, err := client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return fn(ctx, c)
}
