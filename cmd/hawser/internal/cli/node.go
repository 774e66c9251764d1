package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// adminVerb builds a subcommand that makes a request to the server and prints the result.
func adminVerb(use, short, long string, args cobra.PositionalArgs, client func() (*api.Client, error), do func(context.Context, *api.Client, io.Writer, []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Long: long, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
				return do(ctx, c, cmd.OutOrStdout(), args)
			})
		},
	}
}

func (s *shared) node() *cobra.Command {
	cmd := &cobra.Command{Use: "node", Short: "List, add, replace, drain and remove nodes"}
	client := s.admin(cmd)
	one := cobra.ExactArgs(1)
	var force bool
	var j joiner
	remove := adminVerb("remove NODE", "Permanently remove a node from the cluster",
		"The node's data is re-replicated, and another node replaces it as a voter if one is available. Drain\n"+
			"a running node first. The command refuses if data or votes would be lost; --force overrides that and\n"+
			"reports the loss.", one, client,
		func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			lost, err := c.RemoveNode(ctx, api.NodeRequest{Node: args[0], Force: force})
			if err != nil {
				return err
			}
			writeLost(w, lost)
			fmt.Fprintf(w, "Node %s is removed. Stop its server once `hawser status` on another node shows it in no group.\nIt can join again with an empty node.data. Keep its disks until `hawser repair status` has nothing left to do.\n", args[0])
			return nil
		})
	remove.Flags().BoolVar(&force, "force", false, "remove the node even if data or votes are lost")
	cmd.AddCommand(
		listCommand(s, "List the nodes", client, func(c member.Status) []member.NodeStatus { return c.Nodes }, nodeRows),
		j.flags(adminVerb("add ADDRESS", "Join this node to an existing cluster", "Same as `hawser cluster join`: run it on the new node, with the peer address of a member. Then run\n"+
			"`hawser rebalance` to move existing data to it.", one, client,
			func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
				if err := j.join(ctx, c, args[0]); err != nil {
					return err
				}
				fmt.Fprintln(w, "This node is a member now. Run `hawser rebalance` to move existing data to it.")
				return nil
			})),
		adminVerb("drain NODE", "Move all addresses and data off a node", "Each replica is copied elsewhere before it is deleted. `hawser repair status` shows the progress.", one, client,
			func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
				if err := c.DrainNode(ctx, api.NodeRequest{Node: args[0]}); err != nil {
					return err
				}
				fmt.Fprintf(w, "Node %s is draining. `hawser repair status` shows the progress.\n", args[0])
				return nil
			}),
		adminVerb("undrain NODE", "Allow addresses and data on a drained node again", "", one, client,
			func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
				if err := c.DrainNode(ctx, api.NodeRequest{Node: args[0], Undo: true}); err != nil {
					return err
				}
				fmt.Fprintf(w, "Node %s accepts addresses and data again. Run `hawser rebalance` to move existing data to it.\n", args[0])
				return nil
			}),
		remove,
		replaceNode(client),
	)
	return cmd
}

func writeLost(w io.Writer, lost api.Consequences) {
	for _, r := range lost.Reasons {
		fmt.Fprintln(w, "accepted:", r)
	}
}

func (s *shared) rebalance() *cobra.Command {
	var req api.RebalanceRequest
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Balance disk usage across the cluster", Args: cobra.NoArgs,
		Long: "Move existing data, online, from the fullest disks to the emptiest until their usage is similar. New\n" +
			"disks receive new data without a rebalance.",
	}
	client := s.admin(cmd)
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "only show what would be moved")
	cmd.Flags().BoolVar(&req.Stop, "stop", false, "stop rebalancing after the moves in progress")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
			list, err := c.Rebalance(ctx, req)
			if err != nil {
				return err
			}
			return s.print(cmd.OutOrStdout(), list, func(w io.Writer) { writeMoves(w, list, req) })
		})
	}
	return s.outputFlag(cmd)
}

func writeMoves(w io.Writer, list []api.VolumeMoves, req api.RebalanceRequest) {
	if req.Stop {
		fmt.Fprintln(w, "Rebalance stopped. Moves in progress will finish.")
		return
	}
	n, bytes := 0, uint64(0)
	t := newTable(w)
	for _, v := range list {
		for _, m := range v.Moves {
			if n++; n == 1 {
				fmt.Fprintln(t, "VOLUME\tSET\tREASON\tFROM\tTO\tDATA")
			}
			bytes += m.Set.Bytes
			fmt.Fprintf(t, "%s\t%d\t%s\t%d\t%d\t%s\n", v.Volume, m.Set.ID, m.Reason, m.From, m.To, humanize.IBytes(m.Set.Bytes))
		}
	}
	t.flush()
	switch {
	case n == 0:
		fmt.Fprintln(w, "Nothing to move: disk usage is balanced.")
	case req.DryRun:
		fmt.Fprintf(w, "%d replica sets with %s would be moved.\n", n, humanize.IBytes(bytes))
	default:
		fmt.Fprintf(w, "%d replica sets with %s are being moved: see `hawser repair status`.\n", n, humanize.IBytes(bytes))
	}
}

// ErrNotSafe is the error of safe-to-stop for a node that is needed.
var ErrNotSafe = errors.New("not safe to stop the node")

func (s *shared) safeToStop() *cobra.Command {
	cmd := &cobra.Command{
		Use: "safe-to-stop NODE", Short: "Check whether a node can be stopped without an outage", Args: cobra.ExactArgs(1),
		Long: "The exit status is 0 if, without the node, all data stays readable and writable, every group keeps\n" +
			"its quorum and every address is served. Otherwise it is 1, and the reasons are printed. The result\n" +
			"reflects the current state only: check again before you stop each node.",
	}
	client := s.admin(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
			broken, err := c.SafeToStop(ctx, args[0])
			if err != nil {
				return err
			}
			err = s.print(cmd.OutOrStdout(), broken, func(w io.Writer) {
				if len(broken.Reasons) == 0 {
					fmt.Fprintf(w, "Node %s can be stopped safely.\n", args[0])
				}
			})
			if err == nil && len(broken.Reasons) > 0 {
				err = fmt.Errorf("%w: %s", ErrNotSafe, strings.Join(broken.Reasons, "; "))
			}
			return err
		})
	}
	return s.outputFlag(cmd)
}
