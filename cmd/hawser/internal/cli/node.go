package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func nodeCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "node", Short: "List, add, maintain, replace, drain and remove nodes"}
	cmd.AddCommand(
		listCommand("List the nodes", func(c member.Status) []member.NodeStatus { return c.Nodes }, nodeRows),
		nodeAdd(), nodeMaintenance(), nodeDrain(), nodeUndrain(), nodeRemove(), nodeReplace(),
	)
	return withSocket(cmd)
}

func nodeAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add ADDRESS", Short: "Join this node to an existing cluster", Args: cobra.ExactArgs(1),
		Long: "Same as `hawser cluster join`: run it on the new node, with the peer address of a member.",
	}
	return joinCommand(cmd, time.Minute, func(ctx context.Context, c *call, req api.JoinRequest) error {
		return c.announce(c.Join(ctx, req), "This node is a member now.")
	})
}

func nodeDrain() *cobra.Command {
	cmd := &cobra.Command{
		Use: "drain NODE", Short: "Move all addresses and data off a node", Args: cobra.ExactArgs(1),
		Long: "Each replica is copied elsewhere before it is deleted. `hawser repair status` shows the progress.",
	}
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		return c.announce(c.DrainNode(ctx, api.NodeRequest{Node: c.args[0]}), "Node %s is draining. `hawser repair status` shows the progress.", c.args[0])
	})
}

func nodeUndrain() *cobra.Command {
	cmd := &cobra.Command{Use: "undrain NODE", Short: "Allow addresses and data on a drained node again", Args: cobra.ExactArgs(1)}
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		err := c.DrainNode(ctx, api.NodeRequest{Node: c.args[0], Undo: true})
		return c.announce(err, "Node %s accepts addresses and data again.", c.args[0])
	})
}

func nodeRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NODE", Short: "Permanently remove a node from the cluster", Args: cobra.ExactArgs(1),
		Long: "The node's data is re-replicated, and another node replaces it as a voter if one is available. Drain\n" +
			"a running node first. The command refuses if data or votes would be lost; --force overrides that and\n" +
			"reports the loss.",
	}
	force := cmd.Flags().Bool("force", false, "remove the node even if data or votes are lost")
	action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		lost, err := c.RemoveNode(ctx, api.NodeRequest{Node: c.args[0], Force: *force})
		c.setResult(lost, err)
		writeEach(c.out, "accepted:", lost.Reasons)
		return c.announce(err, "Node %s is removed. Stop its server once `hawser status` on another node shows it in no group.\n"+
			"It can join again with a new node.data. Keep the old one and its disks until `hawser repair status` has nothing left to do.\n"+
			"If you use the access log, keep the node's audit.directory too, because no other node has its records.", c.args[0])
	})
	return askOnTerminal(cmd, func(ctx context.Context, c *call) []string {
		if !*force {
			return nil
		}
		needed, err := c.NodeNeeded(ctx, c.args[0])
		return forcedLosses("node "+c.args[0], needed, err)
	})
}

// ErrNotSafe is the error of safe-to-stop for a node that is needed.
var ErrNotSafe = errors.New("not safe to stop the node")

// A nodeOrRack is the subject of a command. One of its fields is empty.
type nodeOrRack struct{ node, rack string }

// takeNodeOrRack makes a command take either a node as its argument, or --rack. The command must call parse.
func takeNodeOrRack(cmd *cobra.Command) *nodeOrRack {
	target := &nodeOrRack{}
	cmd.Flags().StringVar(&target.rack, "rack", "", "in place of NODE, all nodes of this rack")
	cmd.Args = cobra.MaximumNArgs(1)
	return target
}

func (t *nodeOrRack) parse(c *call) error {
	if len(c.args) > 0 {
		t.node = c.args[0]
	}
	if (t.node == "") == (t.rack == "") {
		return usageError(c.cmd, errors.New("give either NODE or --rack RACK"))
	}
	return nil
}

// title names the subject at the start of a sentence.
func (t *nodeOrRack) title() string {
	if t.rack != "" {
		return "Rack " + t.rack
	}
	return "Node " + t.node
}

func (t *nodeOrRack) notSafe() error {
	if t.rack != "" {
		return errors.New("not safe to stop the rack")
	}
	return ErrNotSafe
}

func safeToStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "safe-to-stop [NODE]", Short: "Check whether a node or a rack can be stopped without an outage",
		Long: "The exit status is 0 if, without the node or rack, all data stays readable and writable, every group keeps\n" +
			"its quorum and every address is served. Otherwise it is 1, and the reasons are printed. The result\n" +
			"reflects the current state only: check again before you stop each node.",
	}
	target := takeNodeOrRack(cmd)
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		if err := target.parse(c); err != nil {
			return err
		}
		broken, err := c.SafeToStopEither(ctx, target.node, target.rack)
		if err != nil {
			return err
		}
		err = printResult(cmd, broken, func(w io.Writer) {
			if len(broken.Reasons) == 0 {
				fmt.Fprintf(w, "%s can be stopped safely.\n", target.title())
			}
		})
		if err == nil && len(broken.Reasons) > 0 {
			err = fmt.Errorf("%w: %s", target.notSafe(), strings.Join(broken.Reasons, "; "))
		}
		return err
	}))
}
