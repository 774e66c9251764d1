package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/conf"
)

func clusterRecover() *cobra.Command {
	dryRun, rejoin, yes := false, false, false
	cmd := &cobra.Command{
		Use: "recover [CONFIG]", Short: "Recover a cluster from one node after permanent loss of quorum",
		Long: "Use this only when the data directories of a majority of the voters are permanently lost. Run it on\n" +
			"a surviving node, with its server stopped. That node becomes the only member of every Raft group.\n" +
			"All other nodes are removed, and are rejected if they return with their old data directories.\n" +
			"Changes committed without this node are lost.\n\n" +
			"The command shows its plan and asks for confirmation. If it is interrupted, run it again.\n\n" +
			"If several nodes survive, run --dry-run on each and use the one with the most recent logs. Given\n" +
			"several configuration files, --dry-run compares the nodes for you.\n\n" +
			"A node has only the volumes of its own pool. After the recovery, run this command with --rejoin on every\n" +
			"other node that survives. Each then offers its replicas when it joins, and the cluster compares them.\n" +
			"If group 0 still has its quorum, use `hawser pool recover` instead, which stops no other pool.",
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the recovery plan and change nothing")
	cmd.Flags().BoolVar(&rejoin, "rejoin", false, "keep this node's replicas, for joining a cluster that another node has recovered")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := refuseServer(cmd); err != nil {
			return err
		}
		configs, err := configOf(cmd).loadAll(args)
		if err != nil {
			return err
		}
		w := cmd.OutOrStdout()
		if dryRun {
			var plans []member.RecoveryPlan
			for _, c := range configs {
				p, err := offline.PlanRecovery(c)
				if err != nil {
					return fmt.Errorf("node %s: %w", c.Node.Name, err)
				}
				plans = append(plans, p)
			}
			return printResult(cmd, recoveryReports(plans), func(w io.Writer) {
				for _, p := range plans {
					writeRecovery(w, p)
				}
				if len(plans) > 1 {
					writeBestByPool(w, plans)
				}
			})
		}
		if wantsJSON(cmd) {
			return errors.New("-o json requires --dry-run")
		}
		if len(configs) > 1 {
			return errors.New("a cluster is recovered from one node: name one configuration, or use --dry-run to compare several")
		}
		if rejoin {
			return prepareRejoin(cmd, configs[0], yes)
		}
		advice := "On former members, move node.data aside, but keep the data disks in place."
		err = offline.Recover(cmd.Context(), configs[0], func(p member.RecoveryPlan) error {
			if p.Pooled {
				advice = "On former members that have their node.data, first run `hawser cluster recover --rejoin`. " +
					"No space is freed until they have joined and you run `hawser pool recover POOL --accept` for each pool."
			}
			writeRecovery(w, p)
			if yes {
				return nil
			}
			return confirm(cmd.Context(), w, cmd.InOrStdin(), "this node", string(p.Self))
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "Recovery complete. Start the server of node %s. Then add nodes one at a time with `hawser cluster join %s`\n(in a secure cluster, with a new token). %s Finally, run `hawser check --data`.\n",
			configs[0].Node.Name, configs[0].Listen.Advertise, advice)
		return nil
	}
	return withJSON(cmd)
}

// confirm makes the user type the name of the object that is affected.
func confirm(ctx context.Context, w io.Writer, r io.Reader, what, name string) error {
	fmt.Fprintf(w, "To continue, type the name of %s: ", what)
	answer := readAnswer(ctx, r)
	fmt.Fprintln(w)
	if answer != name {
		return errors.New("not confirmed, nothing was changed (--yes skips the prompt)")
	}
	return nil
}

func writeRecovery(w io.Writer, p member.RecoveryPlan) {
	fmt.Fprintf(w, "Recovery of cluster %s from node %s\n", p.Name, p.Self)
	if p.Begun {
		fmt.Fprintln(w, "Resuming an interrupted recovery.")
	}
	t := newTable(w)
	fmt.Fprintln(t, "GROUP\tVOLUME\tLAST TERM\tLAST INDEX\tNEWEST COMMAND\tVOTERS")
	for _, g := range p.Groups {
		if g.Elsewhere {
			continue
		}
		newest := ""
		if g.Newest > 0 {
			newest = time.Unix(0, int64(g.Newest)).UTC().Format(time.RFC3339)
		}
		fmt.Fprintf(t, "%d\t%s\t%d\t%d\t%s\t%v\n", g.ID, g.Volume, g.LastTerm, g.Last, newest, g.Voters)
	}
	t.flush()
	dropped := make([]string, len(p.Dropped))
	for i, n := range p.Dropped {
		dropped[i] = string(n.ID)
	}
	if len(dropped) > 0 {
		fmt.Fprintf(w, "Node %s becomes the only member of each group. Permanently excluded: %s.\n", p.Self, strings.Join(dropped, ", "))
		fmt.Fprintln(w, "Lost: changes committed without this node, typically the last ones before the failure.")
	}
	fmt.Fprintln(w, "Kept: this node's entire log. Uncommitted entries are applied, even if no client received a reply.")
	for _, g := range p.Groups {
		if g.Elsewhere {
			fmt.Fprintf(w, "Volume %s is not on this node. BEFORE you empty any node.data in pool %s, run `hawser cluster recover --rejoin` on each of its nodes.\n", g.Volume, registry.PoolTitle(g.Pool))
		}
		if g.Damage != "" {
			fmt.Fprintf(w, "WARNING: group %d continues from index %d without any later changes: %s.\n", g.ID, g.Last, g.Damage)
		}
		if g.RecordLost {
			fmt.Fprintf(w, "WARNING: the name of volume %d is lost. It continues as %s.\n", g.ID, g.Volume)
		}
		for _, name := range g.LostRemotes {
			fmt.Fprintf(w, "WARNING: volume %s uses a remote whose settings are lost. Add its location again with `hawser remote add %s`.\n", g.Volume, name)
		}
		switch {
		case g.Empty:
			fmt.Fprintf(w, "WARNING: this node has no replica of volume %s. It will be EMPTY.\n", g.Volume)
		case g.Unreadable > 0:
			fmt.Fprintf(w, "Volume %s: %d of %d replica sets with data have no readable copy on this node.\nTo restore that data, rejoin the other nodes with their disks. Do not erase any disk.\n", g.Volume, g.Unreadable, g.Sets)
		}
	}
}

// writeBest prints which of several nodes has the longest log.
func writeBest(w io.Writer, plans []member.RecoveryPlan) {
	most := map[cluster.GroupID]group.Position{}
	for _, p := range plans {
		for _, g := range p.Groups {
			if longer(g.Position, most[g.ID]) {
				most[g.ID] = g.Position
			}
		}
	}
	fmt.Fprintln(w)
	var longest []string
	for _, p := range plans {
		var ids []string
		for _, g := range p.Groups {
			if _, known := most[g.ID]; known && !longer(most[g.ID], g.Position) {
				ids = append(ids, fmt.Sprint(g.ID))
			}
		}
		if len(ids) == len(most) {
			fmt.Fprintf(w, "Use node %s: no other node has a more recent log in any group.\n", p.Self)
			return
		}
		longest = append(longest, fmt.Sprintf("Node %s has the most recent log in groups %s.", p.Self, strings.Join(ids, ", ")))
	}
	fmt.Fprintln(w, strings.Join(longest, "\n"))
	fmt.Fprintln(w, "No node is ahead in every group: use the one with the most recent log of the most important volume.")
}

// longer reports whether the log at a is more recent than that at b.
func longer(a, b group.Position) bool {
	return a.LastTerm > b.LastTerm || a.LastTerm == b.LastTerm && a.Last > b.Last
}

// writeBestByPool is writeBest for each pool, because a recovery needs one node of each.
func writeBestByPool(w io.Writer, plans []member.RecoveryPlan) {
	pools, first := map[string][]member.RecoveryPlan{}, plans[0]
	for _, p := range plans {
		pools[p.Pool] = append(pools[p.Pool], p)
		if longer(p.Groups[0].Position, first.Groups[0].Position) {
			first = p
		}
	}
	if len(pools) == 1 {
		writeBest(w, plans)
		return
	}
	for _, pool := range slices.Sorted(maps.Keys(pools)) {
		fmt.Fprintf(w, "\nIn pool %s:", registry.PoolTitle(pool))
		writeBest(w, pools[pool])
	}
	fmt.Fprintf(w, "\nRecover the cluster in pool %s, which has the most recent log of group 0, and use --rejoin in the others.\n", registry.PoolTitle(first.Pool))
}

// prepareRejoin implements --rejoin.
func prepareRejoin(cmd *cobra.Command, c conf.Config, yes bool) error {
	w := cmd.OutOrStdout()
	err := offline.Rejoin(cmd.Context(), c, func(p member.RecoveryPlan) error {
		for _, g := range p.Groups[1:] {
			if g.Spare {
				fmt.Fprintf(w, "This node keeps its replica of volume %s of pool %s, which may be stale.\n", g.Volume, registry.PoolTitle(g.Pool))
			} else if !g.Elsewhere {
				fmt.Fprintf(w, "This node keeps its replica of volume %s, which ends at index %d.\n", g.Volume, g.Last)
			}
			if g.Damage != "" {
				fmt.Fprintf(w, "WARNING: %s.\n", g.Damage)
			}
		}
		fmt.Fprintf(w, "Node %s stops being a member of cluster %s, and must join it again.\n", p.Self, p.Name)
		if yes {
			return nil
		}
		return confirm(cmd.Context(), w, cmd.InOrStdin(), "this node", string(p.Self))
	})
	if err == nil {
		fmt.Fprintln(w, "Done. Do NOT empty node.data. Start the server, and run `hawser cluster join ADDRESS` with the address of the recovered node.")
	}
	return err
}
