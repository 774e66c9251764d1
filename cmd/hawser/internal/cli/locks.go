package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
)

func locksCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "locks", Short: "List and break clients' file locks",
		Example: "  hawser locks list\n  hawser locks break 000c41d27be0a913",
	}
	cmd.AddCommand(locksList(), locksBreak(), locksClose())
	return cmd
}

func locksList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PATH]", Short: "List the locks of a file, a volume or the cluster", Args: cobra.MaximumNArgs(1),
		Long: "List the locks that NFSv3 and NFSv4 clients hold. PATH is a file or a volume. In a large\n" +
			"volume, some files are shown by inode number; `find -inum` on a client finds their names.",
		Example: "  hawser locks list\n  hawser locks list /main/results.db",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (api.LockList, error) { return c.Locks(ctx, c.optionalArg(0)) }, asListing(listing.Locks))
}

func locksBreak() *cobra.Command {
	cmd := &cobra.Command{
		Use: "break LOCK|CLIENT", Short: "Release one lock, or all locks of a client that will not return", Args: cobra.ExactArgs(1),
		Long: "Release one lock, or all locks of a client. Both ids come from `hawser locks list`.\n\n" +
			"The holder of a single lock is not notified, so make sure that its process has ended.\n\n" +
			"Before you release all its locks, make sure that an NFSv3 client is down: it would keep writing\n" +
			"as if it held them. An NFSv4 client is expired, so its I/O under a lost lock fails.",
		Example: "  hawser locks break 000c41d27be0a913-5be1f0c2a7d4\n  hawser locks break 000c41d27be0a913",
	}
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		if strings.Contains(c.args[0], "-") {
			return breakLock(ctx, c, c.args[0])
		}
		h, err := c.BreakLocks(ctx, c.args[0])
		if err != nil {
			return err
		}
		return printResult(cmd, h, func(w io.Writer) {
			fmt.Fprintf(w, "released the locks of %s client %q at %s\n", h.Protocol, h.Name, h.Address)
		})
	}))
}

func breakLock(ctx context.Context, c *call, id string) error {
	l, err := c.BreakLock(ctx, id)
	if err != nil {
		return err
	}
	return printResult(c.cmd, l, func(w io.Writer) {
		fmt.Fprintf(w, "released a %s lock of %s client %q at %s\n", l.Type, l.Protocol, l.Name, l.Address)
	})
}

func locksClose() *cobra.Command {
	cmd := &cobra.Command{
		Use: "close PATH", Short: "Close the files that a crash has left open for writing", Args: cobra.ExactArgs(1),
		Long: "Close the files at or below PATH that NFSv4.1 and 4.2 clients have open for writing without a lock.\n" +
			"A node's crash can lose the last closes, and seals and rules close only some of those files themselves.\n\n" +
			"The server cannot tell them from files that are in use, so make sure that no program writes there.",
		Example: "  hawser locks close /main/datasets/images",
	}
	closeFiles := func(ctx context.Context, c *call) (api.LockList, error) { return c.CloseFiles(ctx, c.args[0]) }
	return report(cmd, 10*time.Minute, closeFiles, writeClosedFiles)
}

func writeClosedFiles(w io.Writer, list api.LockList) {
	if len(list.Locks) == 0 {
		fmt.Fprintln(w, "no file is open for writing without a lock")
	}
	for _, l := range list.Locks {
		fmt.Fprintf(w, "closed %s for client %q at %s\n", bytename.Path(l.Path), l.Name, l.Address)
	}
	if list.Truncated {
		fmt.Fprintln(w, "more files may be open: repeat the command")
	}
}
