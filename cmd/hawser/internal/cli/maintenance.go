package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/rolling"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
	"github.com/hawserfs/hawser/internal/problem"
)

func nodeMaintenance() *cobra.Command {
	cmd := &cobra.Command{
		Use: "maintenance [NODE]", Short: "Take a node or a rack out of service for a stated time",
		Long: "The node hands over its floating addresses and leaderships, and can then be stopped. Until the\n" +
			"maintenance expires or is cancelled, its data is repaired only where no redundancy is left. Repeat\n" +
			"the command to change the time.\n\n" +
			"If the node is still down at the end, its repair begins at once. If the command fails for a rack,\n" +
			"some of its nodes may already be in maintenance, so repeat it or cancel it.",
	}
	var req api.NodeMaintenanceRequest
	cmd.Flags().DurationVar(&req.For, "for", 0, "how long the maintenance lasts, from now")
	cmd.Flags().BoolVar(&req.Force, "force", false, "begin even if the node or rack is not safe to stop")
	target := takeNodeOrRack(cmd)
	cmd.AddCommand(nodeMaintenanceCancel())
	return report(cmd, 2*time.Minute, func(ctx context.Context, c *call) (api.NodeMaintenance, error) {
		if err := target.parse(c); err != nil {
			return api.NodeMaintenance{}, err
		}
		if req.For == 0 {
			return api.NodeMaintenance{}, usageError(cmd, errors.New("say how long the maintenance lasts, as in --for 2h"))
		}
		req.Node, req.Rack = target.node, target.rack
		m, err := c.BeginMaintenance(ctx, req)
		writeEach(c.errOut, "warning:", m.Warnings)
		return m, err
	}, func(w io.Writer, m api.NodeMaintenance) {
		fmt.Fprintf(w, "%s is in maintenance until %s. You can stop it now.\n", target.title(), m.Until.Local().Format(time.DateTime))
	})
}

func nodeMaintenanceCancel() *cobra.Command {
	cmd := &cobra.Command{Use: "cancel [NODE]", Short: "End the maintenance of a node or a rack now"}
	target := takeNodeOrRack(cmd)
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		if err := target.parse(c); err != nil {
			return err
		}
		err := endMaintenance(ctx, c, target)
		return c.announce(err, "%s is not in maintenance. If failback is manual, run `hawser address rebalance` to give it addresses again.", target.title())
	})
}

func endMaintenance(ctx context.Context, c *call, target *nodeOrRack) error {
	if target.rack == "" {
		return c.EndMaintenance(ctx, target.node)
	}
	st, err := memberStatus(ctx, c)
	if err != nil {
		return err
	}
	nodes, err := impact.Rack(target.rack).Find(st.Cluster.Nodes)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := c.EndMaintenance(ctx, string(node)); err != nil {
			return fmt.Errorf("node %s: %w", node, err)
		}
	}
	return nil
}

func clusterRestart() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restart", Short: "Restart all nodes, one at a time", Args: cobra.NoArgs,
		Long: "Each node restarts with the program and the configuration that are installed on it, once the cluster is\n" +
			"well and the node is safe to stop. The command stops at the first node that is not well in time.\n" +
			"Finally, it spreads the floating addresses again.",
	}
	var o rolling.Options
	cmd.Flags().BoolVar(&o.Resume, "resume", false, "omit the nodes that have restarted since the last run began")
	cmd.Flags().BoolVar(&o.Force, "force", false, "restart a node even if it is not safe to stop, as in a cluster of one or two")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 15*time.Minute, "how long to wait for each step")
	cmd.Flags().DurationVar(&o.GiveUpAfter, "give-up-after", 0, "stop waiting for a step after this time, but let a node's maintenance last for --timeout (0: --timeout)")
	ignore := cmd.Flags().StringSlice("ignore", nil, "continue despite health problems of this `KIND`; can be repeated")
	command := cmd.Flags().String("exec", "", "restart each node with this shell `COMMAND` on this machine, where {} is the node's name")
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		if o.Timeout < time.Second {
			return usageError(cmd, errors.New("--timeout must be at least 1s"))
		}
		if *command != "" && !strings.Contains(*command, "{}") {
			return usageError(cmd, errors.New("--exec must contain {}, which stands for the node's name"))
		}
		if *command != "" {
			o.Exec = func(ctx context.Context, node cluster.NodeID) error { return runForNode(ctx, *command, node, c.errOut) }
		}
		for _, kind := range *ignore {
			o.Ignore = append(o.Ignore, problem.Kind(kind))
		}
		o.Progress = (&progressLog{w: c.errOut}).show
		done, err := rolling.Run(ctx, &c.Endpoints, o)
		printErr := printResult(cmd, done, func(w io.Writer) {
			for _, r := range done {
				fmt.Fprintf(w, "Node %s has restarted, and runs hawser %s.\n", r.Node, r.Version)
			}
			if err == nil && len(done) == 0 {
				fmt.Fprintln(w, "No node was left to restart.")
			}
		})
		return errors.Join(err, printErr)
	}))
}

// runForNode runs a shell command, with the name of a node in place of each {}.
func runForNode(ctx context.Context, command string, node cluster.NodeID, out io.Writer) error {
	if err := registry.CheckName(string(node), registry.MaxNodeName); err != nil { // so the name needs no quotes
		return fmt.Errorf("the server has sent the invalid name %q", node)
	}
	command = strings.ReplaceAll(command, "{}", string(node))
	shell := exec.CommandContext(ctx, "sh", "-c", command)
	shell.Stdout, shell.Stderr = out, out
	shell.WaitDelay = time.Second // a server that it starts may keep the output open
	if err := shell.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("`%s`: %w", command, err)
	}
	return nil
}

func clusterStop() *cobra.Command {
	cmd := &cobra.Command{
		Use: "stop", Short: "Stop all nodes for a power-down", Args: cobra.NoArgs,
		Long: "All nodes stop serving and finish their requests, and then their servers exit. To power up, start them in\n" +
			"any order. The cluster waits for late nodes: it keeps their clients' locks, and repairs their data\n" +
			"only where no redundancy is left.\n\n" +
			"The command needs a quorum. The servers exit with status 100, after which systemd does not restart\n" +
			"them, but another supervisor may.",
	}
	var req api.PowerDownRequest
	cmd.Flags().DurationVar(&req.Wait, "for", 30*time.Minute, "how long to wait for late nodes, from when the cluster has a quorum again")
	withJSON(action(cmd, flagTimeout, func(ctx context.Context, c *call) error {
		outcome, err := c.PowerDown(ctx, req)
		if err != nil {
			return err
		}
		err = printResult(cmd, outcome, func(w io.Writer) {
			fmt.Fprintf(w, "The nodes %v have finished their requests and are stopping. You can shut their machines down.\n", outcome.Stopped)
			if len(outcome.Absent) > 0 {
				fmt.Fprintf(w, "The nodes %v were already down.\n", outcome.Absent)
			}
		})
		if len(outcome.Failures) > 0 {
			return fmt.Errorf("some nodes have not confirmed; run `systemctl stop hawser` on them:\n%s", strings.Join(outcome.Failures, "\n"))
		}
		return err
	}))
	return askOnTerminal(cmd, func(context.Context, *call) []string {
		return []string{"all clients will wait until the nodes are started again"}
	})
}
