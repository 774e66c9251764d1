package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

func datasetWarm() *cobra.Command {
	var req api.WarmRequest
	cmd := &cobra.Command{
		Use: "warm PATH", Short: "Preload a dataset into the nodes' caches", Args: cobra.ExactArgs(1),
		Long: "Load the files under PATH into each node's disk cache, or into memory if the node has no cache.disk.\n" +
			"Data from buckets or with disk=hdd is spread over the nodes, but each node in --node loads all of it.\n" +
			"With cache.disk, the same holds for all data on hard disks, and data on SSDs is skipped.\n" +
			"PATH starts with the volume name, and may lead into .snapshot/NAME.\nRepeat the command to resume it or to add files that have changed.\n\n" +
			"Pinned data may fill 80% of a cache. Pins survive a restart only in the disk cache.",
	}
	cmd.Flags().BoolVar(&req.Pin, "pin", false, "protect the data from eviction until 'hawser dataset unpin'")
	cmd.Flags().DurationVar(&req.TTL, "ttl", 0, "pin the data for this long, such as 12h or 7d")
	return cacheCommand(cmd, &req, func() error {
		if cmd.Flags().Changed("ttl") && req.TTL < time.Second {
			return fmt.Errorf("--ttl is %v: must be at least 1s", req.TTL)
		}
		return nil
	})
}

func datasetCancelWarm() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel-warm PATH", Short: "Stop the warm-ups that users have started in a tree", Args: cobra.ExactArgs(1),
		Long: "Stop the warm-ups that users have started at or below PATH, which can be /. `hawser jobs` lists them.\n" +
			"In a mount, the command stops only your own.",
	}
	var req api.CancelWarmRequest
	cmd.Flags().Var(optional(&req.UID, "name", parse.User), "user", "stop only those of this user (name or id)")
	return withJSON(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		req.FilePath = api.NewFilePath(c.args[0])
		return cancelWarmUps(ctx, c, req)
	}))
}

func cancelWarmUps(ctx context.Context, c *call, req api.CancelWarmRequest) error {
	ended, err := c.CancelWarmUps(ctx, req)
	if err != nil {
		return err
	}
	err = printResult(c.cmd, ended, func(w io.Writer) {
		t := listing.Jobs(ended, true)
		t.None = "no warm-up matches"
		writeListing(w, t)
	})
	for _, m := range ended.Missing {
		err = errors.Join(err, fmt.Errorf("the warm-ups of node %s may continue: %s", m.Node, quoteUnprintable(m.Error)))
	}
	return err
}

func datasetUnpin() *cobra.Command {
	req := api.WarmRequest{Unpin: true}
	cmd := &cobra.Command{Use: "unpin [PATH]", Short: "Allow the caches to evict a pinned dataset", Args: cobra.MaximumNArgs(1)}
	all := cmd.Flags().Bool("all", false, "remove every pin, including those of deleted or rewritten files")
	return cacheCommand(cmd, &req, func() error {
		if *all == (req.Exact() != "") {
			return errors.New("specify either PATH or --all")
		}
		return nil
	})
}

// cacheCommand makes cmd validate and send req.
func cacheCommand(cmd *cobra.Command, req *api.WarmRequest, validate func() error) *cobra.Command {
	cmd.Flags().StringSliceVar(&req.Nodes, "node", nil, "use only these nodes, separated by commas (default: all that serve NFS)")
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		req.FilePath = api.NewFilePath(c.optionalArg(0))
		if err := validate(); err != nil {
			return err
		}
		results, err := c.Warm(ctx, *req, func(r api.WarmResult) {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", r.Node, cmp.Or(r.Error, fmt.Sprintf("%d files, %s so far", r.Files, humanize.IBytes(r.Bytes))))
		})
		if err != nil {
			return err
		}
		err = printResult(cmd, results, func(w io.Writer) { writeWarmResults(w, results, req.Unpin) })
		for _, r := range results {
			if r.Error != "" {
				err = errors.Join(err, fmt.Errorf("%s incomplete on node %s: %s", cmd.Name(), r.Node, r.Error))
			}
		}
		return err
	}))
}

func writeWarmResults(w io.Writer, results []api.WarmResult, unpin bool) {
	for _, r := range results {
		tier, u := "memory", r.Memory
		if r.Disk.Limit > 0 {
			tier, u = "disk", r.Disk
		}
		if u.Limit == 0 { // the node did not respond
			continue
		}
		pinned, limit := humanize.IBytes(uint64(u.Pinned)), humanize.IBytes(uint64(u.Limit))
		if unpin || r.Error != "" {
			fmt.Fprintf(w, "%s: %s of the %s %s cache remain pinned\n", r.Node, pinned, limit, tier)
			continue
		}
		what, loaded := fmt.Sprintf("%d files (%s)", r.Files, humanize.IBytes(r.Bytes)), r.Bytes
		if r.Share.Elsewhere > 0 || r.Share.Skipped > 0 {
			what, loaded = fmt.Sprintf("its share (%s) of %s", humanize.IBytes(r.Share.Here), what), r.Share.Here
		}
		fmt.Fprintf(w, "%s: loaded %s into the %s %s cache; %s pinned\n", r.Node, what, limit, tier, pinned)
		if loaded > uint64(u.Limit) {
			fmt.Fprintln(w, "  warning: the dataset is larger than this cache, so only a part stays cached")
		}
		if r.Share.Skipped > 0 {
			fmt.Fprintf(w, "  skipped %s of data that is on SSDs already\n", humanize.IBytes(r.Share.Skipped))
		}
		if r.InlineBytes > 0 {
			fmt.Fprintf(w, "  skipped %s of small writes, which are in the node's metadata until they are packed\n", humanize.IBytes(r.InlineBytes))
		}
	}
}

// writeCaches prints the usage and hit rate of each node's tiers.
func writeCaches(w io.Writer, nodes []api.NodeCache) {
	fmt.Fprintln(w, "\nCaches, for all data since each node started:")
	t := newTable(w)
	fmt.Fprintln(t, "NODE\tTIER\tUSED\tPINNED\tSIZE\tHITS\tMISSES\tHIT RATE\tREAD-AHEADS")
	for _, n := range nodes {
		row := func(tier string, u blobcache.Usage) {
			if u.Limit == 0 {
				return
			}
			rate := "-"
			if reads := u.Hits + u.Misses; reads > 0 {
				// A hit that read-ahead had to load saved no I/O.
				rate = fmt.Sprintf("%.1f%%", 100*float64(u.Hits-min(u.Hits, u.Prefetches))/float64(reads))
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%d\t%d\t%s\t%d\n", n.Node, tier, humanize.IBytes(uint64(u.Bytes)),
				humanize.IBytes(uint64(u.Pinned)), humanize.IBytes(uint64(u.Limit)), u.Hits, u.Misses, rate, u.Prefetches)
		}
		row("memory", n.Memory)
		row("disk", n.Disk)
	}
	t.flush()
	for _, n := range nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "%s: cache usage unavailable: %s\n", n.Node, n.Error)
		}
	}
}
