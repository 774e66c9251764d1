package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func repairCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "repair", Short: "Inspect re-replication and data moves"}
	status := &cobra.Command{
		Use: "status", Short: "Show running, queued and blocked repairs and moves", Args: cobra.NoArgs,
		Long: "Show running, queued and blocked repairs and moves. Data moves only to a disk where it fits. With the\n" +
			"default watermarks, a move fills disks up to the first limit, and one disk of each node up to the second:\n\n" +
			"  96%  96%  data that one more failure would lose, or that of a removed disk\n" +
			"  96%  90%  the data of a disk that has failed on a running node\n" +
			"  92%  92%  a drain, or a change of the disk class\n" +
			"  92%  90%  any other repair, as for a node that is down\n" +
			"  90%  90%  balancing\n" +
			"  82%  82%  a second copy on one node, or a repair or drain that cannot finish within its limit",
	}
	cmd.AddCommand(report(status, shortTimeout, func(ctx context.Context, c *call) ([]api.VolumeRepair, error) { return c.RepairStatus(ctx) }, writeRepair))
	return withSocket(cmd)
}

func writeRepair(w io.Writer, list []api.VolumeRepair) {
	writeLines(w, listing.RepairNotes(list)...)
	for _, v := range list {
		switch {
		case v.Error != "":
			fmt.Fprintf(w, "volume %s: %s\n", v.Volume, v.Error)
			continue
		case listing.RepairDelayed(v):
			fmt.Fprintf(w, "volume %s: no replica set is being moved; %s\n", v.Volume, listing.RepairDelay)
			continue
		case len(v.Status.Moves)+len(v.Status.Waits) == 0:
			fmt.Fprintf(w, "volume %s: nothing to repair or move\n", v.Volume)
			continue
		}
		fmt.Fprintf(w, "volume %s (leader %s): replica sets being moved: %d, waiting: %d", v.Volume, v.Leader, len(v.Status.Moves), len(v.Status.Waits)+v.Status.MoreWaits)
		if eta := v.Status.ETA(); eta > 0 {
			fmt.Fprintf(w, "; about %v to go", eta)
		}
		fmt.Fprintln(w)
		t := newTable(w)
		fmt.Fprintln(t, "SET\tREASON\tFROM\tTO\tBLOBS\tDATA\tRATE")
		for _, m := range v.Status.Moves {
			fmt.Fprintf(t, "%d\t%s\t%s\t%d\t%d of %d\t%s of %s\t%s/s\n", m.Set, m.Reason, storeName(uint32(m.From)), m.To,
				m.Blobs, m.AllBlobs, humanize.IBytes(m.Bytes), humanize.IBytes(m.AllBytes), humanize.IBytes(uint64(m.Rate)))
		}
		v.Status.Shorten(shownWaits)
		for _, x := range v.Status.Waits {
			fmt.Fprintf(t, "%d\t%s\t%s\t\t%d\t%s\t%s\n", x.Set, x.Reason, storeName(uint32(x.From)), x.Blobs, humanize.IBytes(x.Bytes), cmp.Or(x.Why, "queued"))
		}
		t.flush()
		if n := v.Status.MoreWaits; n > 0 {
			fmt.Fprintf(w, "and %d more\n", n)
		}
	}
}

// shownWaits is how many waiting sets of a volume `repair status` prints.
const shownWaits = 50

func storeName(id uint32) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprint(id)
}

func rebalanceCommand() *cobra.Command {
	var req api.RebalanceRequest
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Resume the balancing of the disks, and show its next moves", Args: cobra.NoArgs,
		Long: "The cluster moves data from its fullest disks to the emptiest by itself, whenever two disks of a class differ\n" +
			"by over five percentage points. This command is needed only after `hawser rebalance cancel`.\n\n" +
			"Balancing rests while a disk is down and its repair has not begun, and after a disk has returned repeatedly.\n" +
			"It moves nothing to a slow disk, or between directories of one file system.",
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "only show what would be moved")
	cancel := &cobra.Command{Use: "cancel", Short: "Pause balancing after the moves in progress", Args: cobra.NoArgs}
	cmd.AddCommand(reportRebalance(cancel, &api.RebalanceRequest{Stop: true}))
	return reportRebalance(cmd, &req)
}

func reportRebalance(cmd *cobra.Command, req *api.RebalanceRequest) *cobra.Command {
	return report(cmd, time.Minute, func(ctx context.Context, c *call) ([]api.VolumeMoves, error) {
		if req.DryRun {
			return c.PreviewRebalance(ctx) // which a read-only token may call
		}
		return c.Rebalance(ctx, *req)
	}, func(w io.Writer, list []api.VolumeMoves) { writeMoves(w, list, *req) })
}

func writeMoves(w io.Writer, list []api.VolumeMoves, req api.RebalanceRequest) {
	if req.Stop {
		fmt.Fprintln(w, listing.BalancingPaused, "Moves in progress will finish.")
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
		fmt.Fprintln(w, "Nothing to move: disk usage is balanced, or a disk is down.")
	case req.DryRun:
		fmt.Fprintf(w, "%d replica sets with %s would be moved.\n", n, humanize.IBytes(bytes))
	default:
		fmt.Fprintf(w, "%d replica sets with %s are being moved: see `hawser repair status`.\n", n, humanize.IBytes(bytes))
	}
}
