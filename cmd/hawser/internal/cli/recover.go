package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/offline"
	"github.com/hawserfs/hawser/conf"
)

func (s *shared) recover() *cobra.Command {
	dryRun, yes := false, false
	cmd := &cobra.Command{
		Use: "recover [CONFIG]", Short: "Make a cluster of the last node, when a majority of the voters is lost for good",
		Long: "Run on the node that is left, named by its configuration file, with its server stopped, when the data folders of a\n" +
			"majority of the voters are gone for good. The node becomes the only member of every group; all other nodes are\n" +
			"removed, and are refused if they come back with their data folders. What they agreed on without this node is lost.\n" +
			"It shows what it will do and asks first. Interrupted, it goes on when it is run again.\n" +
			"If several nodes are left, --dry-run on each of them shows which one must be used; with the configurations of\n" +
			"several stopped nodes on this machine it says so itself.",
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what the node has")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			args = []string{s.configFile()}
		}
		var configs []conf.Config
		for _, f := range args {
			c, err := conf.Load(f)
			if err != nil {
				return err
			}
			configs = append(configs, c)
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
				writeRecovery(w, p)
			}
			if len(plans) > 1 {
				writeBest(w, plans)
			}
			return nil
		}
		if len(configs) > 1 {
			return errors.New("a cluster is recovered from one node: name one configuration, or use --dry-run to compare several")
		}
		err := offline.Recover(cmd.Context(), configs[0], func(p member.RecoveryPlan) error {
			writeRecovery(w, p)
			if yes {
				return nil
			}
			return confirm(w, cmd.InOrStdin(), "this node", string(p.Self))
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "Done. Start the server of node %s. Then, one after the other: new nodes, and the nodes whose disks are left, with an\n"+
			"empty node.data but with their disks, join with `hawser cluster join %s`. At the end: `hawser check --data`.\n",
			configs[0].Node.Name, configs[0].Listen.Advertise)
		return nil
	}
	return cmd
}

// confirm asks for the name of what is at stake.
func confirm(w io.Writer, r io.Reader, what, name string) error {
	fmt.Fprintf(w, "To go on, type the name of %s: ", what)
	line, _ := bufio.NewReader(r).ReadString('\n') // what ends early is no name
	fmt.Fprintln(w)
	if strings.TrimSpace(line) != name {
		return errors.New("not confirmed, nothing was changed (--yes does not ask)")
	}
	return nil
}

func writeRecovery(w io.Writer, p member.RecoveryPlan) {
	fmt.Fprintf(w, "Recovery of cluster %s from node %s\n", p.Name, p.Self)
	if p.Begun {
		fmt.Fprintln(w, "An earlier recovery was interrupted: this goes on with it.")
	}
	t := newTable(w)
	fmt.Fprintln(t, "GROUP\tVOLUME\tLAST TERM\tLAST INDEX\tNEWEST COMMAND\tVOTERS")
	for _, g := range p.Groups {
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
		fmt.Fprintf(w, "Node %s becomes the only member of each group. For good left out: %s.\n", p.Self, strings.Join(dropped, ", "))
		fmt.Fprintln(w, "Lost: what was agreed on without this node, which may be the newest changes before the others went away.")
	}
	fmt.Fprintln(w, "Kept: this node's log to its end. What is in it beyond what others had confirmed happens, though nobody may have been told.")
	for _, g := range p.Groups {
		if g.Damage != "" {
			fmt.Fprintf(w, "WARNING: group %d continues from index %d without any later changes: %s.\n", g.ID, g.Last, g.Damage)
		}
		if g.RecordLost {
			fmt.Fprintf(w, "WARNING: the name of volume %d is lost. It continues as %s.\n", g.ID, g.Volume)
		}
		switch {
		case g.Empty:
			fmt.Fprintf(w, "WARNING: this node has nothing of volume %s. It will be EMPTY.\n", g.Volume)
		case g.Unreadable > 0:
			fmt.Fprintf(w, "Volume %s: %d of %d replica sets with data have no copy that can be read on this node's disks. Their data can be read when the disks\n"+
				"of the others are back: let them join with those, and do not empty a disk.\n", g.Volume, g.Unreadable, g.Sets)
		}
	}
}

// writeBest says which of several nodes has the longest log.
func writeBest(w io.Writer, plans []member.RecoveryPlan) {
	longer := func(a, b group.Position) bool {
		return a.LastTerm > b.LastTerm || a.LastTerm == b.LastTerm && a.Last > b.Last
	}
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
			if !longer(most[g.ID], g.Position) {
				ids = append(ids, fmt.Sprint(g.ID))
			}
		}
		if len(ids) == len(most) {
			fmt.Fprintf(w, "Use node %s: no other one has a longer log of any group.\n", p.Self)
			return
		}
		longest = append(longest, fmt.Sprintf("Node %s has the longest log of the groups %s.", p.Self, strings.Join(ids, ", ")))
	}
	fmt.Fprintln(w, strings.Join(longest, "\n"))
	fmt.Fprintln(w, "None has all: use the one with the longest log of the volume that matters most.")
}
