package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/user"
	"slices"
	"strconv"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/userdb"
)

// usageColumns has fixed widths, so that rows can be printed as they arrive.
const usageColumns = "%9v  %9s  %9s  %9s  %9s  %9s  %s\n"

// A usageReport is the JSON output of a scan. It has all the fields of api.DiskUsage.
type usageReport struct {
	api.UsageRow
	Counting bool           `json:"counting"`
	Rows     []api.UsageRow `json:"rows,omitempty"`
}

func duCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "du PATH", Short: "Show what takes the space in a tree", Args: cobra.ExactArgs(1),
		Long: "Scan the tree at PATH inside the cluster. LOGICAL is the size of the files, and DATA is what they hold\n" +
			"without holes, plus the extended attributes and hard links that quotas count.\n" +
			"STORED is the disk space that their classes need for the data, and COLD is the part that is only in\n" +
			"object storage. SNAPSHOTS is overwritten and deleted data that only snapshots hold. Hard links count once.\n\n" +
			"Without flags, a volume or a quota tree is not scanned: the command prints its counters at once.",
		Example: "  hawser du /main/projects\n  hawser du /main/projects --depth 2 --top 10\n  hawser du /scratch --by user",
	}
	var req api.UsageRequest
	cmd.Flags().IntVar(&req.Depth, "depth", 0, "show the subdirectories down to `N` levels")
	cmd.Flags().StringVar(&req.By, "by", "", "show the usage of each user, group, age or class")
	cmd.Flags().IntVar(&req.Top, "top", 0, "show only the `N` largest rows")
	cmd.Flags().Bool("scan", false, "scan the tree even if it has counters")
	junctionsFlag(cmd, alsoInner)
	cmd.MarkFlagsMutuallyExclusive("depth", "by")
	withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		req.Path = c.args[0]
		counters, scan := c.DiskUsage, c.ScanUsage
		t, err := c.openTree(ctx)
		if err != nil {
			return err
		}
		if includesJunctions(cmd) && len(t.Volumes) > 1 {
			counters, scan = func(ctx context.Context, _ string) (api.DiskUsage, error) { return t.DiskUsage(ctx) }, t.ScanUsage
		}
		if !slices.ContainsFunc([]string{"depth", "by", "top", "scan"}, cmd.Flags().Changed) {
			err := printCounters(ctx, c, counters)
			if errors.Is(err, tree.ErrIncomplete) || !errors.Is(err, cluster.ENOENT) && !errors.Is(err, cluster.ENOTDIR) {
				return err
			}
		}
		return scanUsage(ctx, c, req, scan)
	}))
	return alsoInMount(cmd, mountedDir.du)
}

// printCounters prints the usage of a volume or a quota tree. It fails with ENOENT for another directory.
func printCounters(ctx context.Context, c *call, counters func(context.Context, string) (api.DiskUsage, error)) error {
	ctx, cancel := context.WithTimeout(ctx, shortTimeout)
	defer cancel()
	u, err := counters(ctx, c.args[0])
	if err != nil && !errors.Is(err, tree.ErrIncomplete) {
		return err
	}
	return errors.Join(err, printDiskUsage(c.cmd, u))
}

func printDiskUsage(cmd *cobra.Command, u api.DiskUsage) error {
	return printResult(cmd, u, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s, files and directories: %d%s%s\n",
			bytename.Path(u.Exact()), humanize.IBytes(u.Bytes), u.Files, listing.CountingNote(u.Counting), junctionNote(u.OmitsJunctions))
	})
}

// A usageScanner is api.Endpoints.ScanUsage.
type usageScanner = func(context.Context, api.UsageRequest, func(api.UsageEvent)) (api.UsageRow, error)

func scanUsage(ctx context.Context, c *call, req api.UsageRequest, scan usageScanner) (err error) {
	var result usageReport
	headed := false
	write := func(r api.UsageRow) {
		if !headed {
			fmt.Fprintf(c.out, usageColumns, "FILES", "LOGICAL", "DATA", "STORED", "COLD", "SNAPSHOTS", "NAME")
			headed = true
		}
		size := humanize.IBytes
		fmt.Fprintf(c.out, usageColumns, r.Files, size(r.Logical), size(r.Bytes), size(r.Stored), size(r.Cold), size(r.Snapshots), usageRowName(req.By, r))
	}
	result.UsageRow, err = scan(ctx, req, func(e api.UsageEvent) {
		if len(e.Rows) == 0 && isTerminal(fileOf(c.errOut)) {
			fmt.Fprintf(c.errOut, "scanning: %d files so far\n", e.Files)
		}
		if wantsJSON(c.cmd) {
			result.Rows = append(result.Rows, e.Rows...)
			return
		}
		for _, r := range e.Rows {
			write(r)
		}
	})
	if err != nil && !errors.Is(err, tree.ErrIncomplete) {
		return err
	}
	return errors.Join(err, printResult(c.cmd, result, func(io.Writer) { write(result.UsageRow) }))
}

func usageRowName(by string, r api.UsageRow) string {
	id, err := strconv.ParseUint(r.Group, 10, 32)
	switch {
	case r.Group == "":
		return bytename.Path(r.Path).String() + junctionNote(r.OmitsJunctions)
	case err == nil && by == "user":
		return describeUser(uint32(id))
	case err == nil && by == "group":
		if g, err := user.LookupGroupId(r.Group); err == nil {
			return fmt.Sprintf("%s (%d)", g.Name, id)
		}
	}
	return r.Group
}

// describeUser returns a user's id, and the name that it has on this machine.
func describeUser(uid uint32) string {
	if u, err := userdb.System().LookupID(uid); err == nil {
		return fmt.Sprintf("%s (%d)", u.Username, uid)
	}
	return fmt.Sprint(uid)
}
