package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/problem"
)

func statusCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "status", Short: "Show nodes, groups, capacity and health", Args: cobra.NoArgs}
	cmd.Flags().Duration("timeout", shortTimeout, "how long to wait for the server")
	report(withSocket(cmd), flagTimeout, func(ctx context.Context, c *call) (api.Status, error) { return c.Status(ctx) }, writeStatus)
	cmd.Annotations[toleratesInvalidConfig] = ""
	return cmd
}

func writeStatus(w io.Writer, st api.Status) {
	c, advice := st.Cluster, newAdvice(st.Cluster.Details)
	if !c.Member && c.Details.Has(problem.NodeDataMissing) {
		fmt.Fprintf(w, "node %s (hawser %s) is not a member of a cluster\n", c.Self, st.Version)
		advice.writeProblems(w, c.Problems)
		return
	}
	if !c.Member {
		fmt.Fprintf(w, "node %s (hawser %s) is not a member of a cluster yet: run `hawser cluster init` on the first node, `hawser cluster join ADDRESS` on the others\n", c.Self, st.Version)
		return
	}
	if len(c.Problems) == 0 {
		fmt.Fprintln(w, "all is well")
	}
	advice.writeProblems(w, c.Problems)
	fmt.Fprintf(w, "\ncluster %s, seen from node %s (hawser %s), which serves ", c.Name, c.Self, st.Version)
	if len(st.Serving) > 0 {
		fmt.Fprintf(w, "NFS on %s\n\n", strings.Join(st.Serving, ", "))
	} else {
		fmt.Fprint(w, "no NFS now\n\n")
	}
	t := newTable(w)
	if st.Pooled() {
		listingRows(t, listing.Pools(st.Pools))
		fmt.Fprintln(t)
	}
	nodeRows(t, c.Nodes)
	fmt.Fprintln(t)
	storeRows(t, c.Stores)
	fmt.Fprintln(t, "\nGROUP\tLEADER\tTERM\tAPPLIED\tMEMBERS (* VOTES)\t\t")
	for _, g := range c.Groups {
		var members []string
		for _, m := range g.Members {
			name := string(m.Node)
			if m.Voter {
				name += "*"
			}
			members = append(members, fmt.Sprintf("%s:%d", name, m.Applied))
		}
		fmt.Fprintf(t, "%d\t%s\t%d\t%d\t%s\t\t\n", g.ID, cmp.Or(g.Leader, "none"), g.Term, g.Applied, strings.Join(members, " "))
	}
	poolHeading, pool := poolColumn(c.Volumes, func(v member.VolumeStatus) string { return v.Pool })
	fmt.Fprintln(t, "\nVOLUME"+poolHeading+"\tCLASS\tFILES\tDATA\tREPLICA SETS\t\t")
	for _, v := range c.Volumes {
		moving := ""
		if v.Sets.Moving > 0 {
			moving = fmt.Sprintf(", %d being moved: see hawser repair status", v.Sets.Moving)
		}
		usage := listing.UsageOf(v)
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d healthy, %d degraded, %d lost, %d under-replicated%s\t\t\n",
			v.Name+pool(v), listing.Class(v), usage.Files, usage.Data, v.Sets.Healthy, v.Sets.Degraded, v.Sets.Lost, v.Sets.Reduced, moving)
	}
	if packing := slices.DeleteFunc(slices.Clone(st.Packing), neverPacked); len(packing) > 0 {
		fmt.Fprintln(t, "\nPACKING\tBLOBS\tPACKED\tCOMPACTED\tJOINED\tFILES WAITING\tERRORS")
		for _, p := range packing {
			fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\t%d\t%d\n", p.Volume, p.Blobs, humanize.IBytes(p.Packed), humanize.IBytes(p.Compacted),
				humanize.IBytes(p.Joined), p.Waiting, p.Errors)
		}
	}
	if len(st.Backups) > 0 {
		fmt.Fprintln(t)
		listingRows(t, listing.Backups(st.Backups))
	}
	if recoding := slices.DeleteFunc(slices.Clone(st.Recoding), neverRecoded); len(recoding) > 0 {
		fmt.Fprintln(t, "\nRECODING\tBLOBS\tDATA\tWAITING TO BE COLD\tKEPT\tERRORS")
		for _, r := range recoding {
			fmt.Fprintf(t, "%s\t%d\t%s\t%d\t%d\t%d\n", r.Volume, r.Blobs, humanize.IBytes(r.Bytes), r.Waiting, r.Kept, r.Errors)
		}
	}
	if addresses := listing.Addresses(c.Identities); len(addresses.Rows) > 0 {
		fmt.Fprintln(t)
		listingRows(t, addresses)
	}
	t.flush()
	writeEach(w, "\nnotice:", st.Notices)
	if c.PeerTLS == cluster.TLSOff.String() {
		fmt.Fprintln(w, "\n"+openClusterNotice)
	}
}

func neverPacked(p api.Packing) bool {
	return p.Blobs+p.Packed+p.Compacted+p.Joined+p.Waiting+p.Errors == 0
}

func neverRecoded(r api.Recoding) bool { return r.Blobs+r.Bytes+r.Waiting+r.Kept+r.Errors == 0 }

func nodeRows(t io.Writer, nodes []member.NodeStatus) {
	poolHeading, pool := poolColumn(nodes, func(n member.NodeStatus) string { return n.Pool })
	fmt.Fprintln(t, "NODE"+poolHeading+"\tSTATE\tSINCE\tROLES\tRACK\tPEERS\tNFS")
	for _, n := range nodes {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", string(n.ID)+pool(n), listing.NodeState(n), humanize.Time(n.Since), n.Roles, n.Rack, n.PeerAddr, n.NFSAddr)
	}
}

const storeHeading = "DISK\tNODE\tSTATE\tUSED\tCAPACITY\tFREE\tFULL\tCLASS\tPATH"

func storeRows(t io.Writer, stores []member.StoreStatus) {
	fmt.Fprintln(t, storeHeading)
	for _, x := range stores {
		fmt.Fprintln(t, storeRow(x))
	}
}

func storeRow(x member.StoreStatus) string {
	space := listing.SpaceOf(x)
	return fmt.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", x.ID, x.Node, x.State, space.Used, space.Capacity, space.Free, space.Full, cmp.Or(x.Disk, "-"), cmp.Or(x.Path, "-"))
}

// listCommand returns a list subcommand that prints one table of the status.
func listCommand[T any](short string, items func(member.Status) []T, rows func(io.Writer, []T)) *cobra.Command {
	return report(&cobra.Command{Use: "list", Short: short, Args: cobra.NoArgs}, time.Minute, func(ctx context.Context, c *call) ([]T, error) {
		st, err := memberStatus(ctx, c)
		return append([]T{}, items(st.Cluster)...), err // never null in JSON
	}, asTable(rows))
}

// memberStatus returns the status, or an error if the node is not in a cluster.
func memberStatus(ctx context.Context, c *call) (api.Status, error) {
	st, err := c.Status(ctx)
	if err == nil && !st.Cluster.Member {
		err = fmt.Errorf("node %s is not a member of a cluster: `hawser status` says how to create or join one", st.Cluster.Self)
	}
	return st, err
}
