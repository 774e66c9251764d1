package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
)

func classCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "class", Short: "Manage storage classes: consistency, replication, erasure coding and placement",
		Long: "A class is a directory's storage policy. New files and subdirectories inherit it;\n" +
			"`hawser class set --convert` also applies it to existing ones. PATH starts with the volume name.",
	}
	cmd.AddCommand(classGet(), classSet(), classList(), classConversions(), classCancel())
	return withSocket(cmd)
}

func classGet() *cobra.Command {
	cmd := &cobra.Command{Use: "get PATH", Short: "Show the class of a file or directory", Args: cobra.ExactArgs(1)}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.Class, error) { return c.Class(ctx, c.args[0]) }, writeClass)
}

func classSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set PATH [KEY=VALUE...]", Args: cobra.MinimumNArgs(1),
		Short: "Set the class of a directory",
		Long: "Set the class that new files and subdirectories of PATH inherit. Give each setting as KEY=VALUE or\nas a flag.\n\n" +
			"  consistency  strict or relaxed\n" +
			"  copies       number of replicas: 1, 2 or 3\n" +
			"  min_copies   fewest replicas to acknowledge a write with while disks are unavailable:\n" +
			"               1 to copies, or default (2; 1 with copies=1 or a single disk)\n" +
			"  ec           erasure code, such as 4+2, or none\n" +
			"  disk         the only class of disks to use: ssd, hdd or any (see `hawser disk list`)\n" +
			"  unit         stripe unit: 1MiB, 2MiB, 4MiB, 8MiB, 16MiB or none\n" +
			"  readahead    adaptive, none, or a fixed window: a power of two from 1MiB to 64MiB\n" +
			"  old_versions who reads a file in .snapshot once the live file has changed or is gone: private\n" +
			"               (its owner and root), shared (whom its permissions admit), or inherit. This setting\n" +
			"               also applies to all existing files and snapshots below PATH\n" +
			"  remote       move the data of cold files to this remote (see `hawser remote list`), or none\n" +
			"  remote_after time without a change that makes a file cold, such as 30d, or default:\n" +
			"               one hour, but --convert moves all existing data\n\n" +
			"With fewer disks than min_copies, writes wait. A disk that health names as slow can reduce new data\n" +
			"to two copies, but never to fewer than min_copies.\n" +
			"Writes of up to 16 KiB go to the Raft log first, and need only its quorum.\n\n" +
			"With ec, long sequential writes are erasure-coded immediately. Other data stays replicated until\n" +
			"it has been cold for ec.after.\n\n" +
			"--convert applies the class, except consistency, to existing files and their data. The conversion\n" +
			"continues in the background if you interrupt the command: see `hawser class conversions`.\n" +
			"Converting from unit=none to a unit moves nearly all data. With remote=none, a conversion brings back all\n" +
			"cold data below PATH, also in subdirectories that have a remote.\n" +
			"Where conversions overlap, the later one decides.\n\n" +
			"A change that reduces redundancy says so, and asks on a terminal unless you pass --yes.",
	}
	addClassFlags(cmd)
	convert := cmd.Flags().Bool("convert", false, "also convert existing files under PATH")
	noWait := cmd.Flags().Bool("no-wait", false, "do not wait until the conversion is done")
	requested := func(args []string) (api.Class, error) {
		settings, err := classSettings(cmd, args[1:])
		if err != nil {
			return api.Class{}, err
		}
		class, err := parseClass(args[0], settings)
		class.Convert = *convert
		return class, err
	}
	withJSON(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		class, err := requested(c.args)
		if err != nil {
			return err
		}
		if class == (api.Class{FilePath: api.NewFilePath(c.args[0])}) {
			return errors.New("nothing to set: pass consistency=strict|relaxed, copies=1|2|3, min_copies=default|1|2|3, ec=none|K+M, disk=any|ssd|hdd, remote=none|NAME, unit=none|1MiB|...|16MiB or readahead=adaptive|none|1MiB|...|64MiB; or --convert, to apply the current class to existing files")
		}
		if class, err = c.SetClass(ctx, class); err != nil {
			return err
		}
		c.warn(class.Warning)
		if err := printResult(cmd, class, func(w io.Writer) { writeClass(w, class) }); err != nil || !*convert || *noWait {
			return err
		}
		return awaitConversion(cmd.Context(), c.Client, class, c.errOut)
	}))
	return askBeforeLoss(cmd, new(bool), func(ctx context.Context, c *call) []string {
		class, err := requested(c.args)
		if err != nil {
			return nil
		}
		return classLosses(ctx, c.Client, class)
	})
}

// where formats the disk class and stripe unit as a suffix of a class, and omits their defaults.
func where(disk, unit string) (s string) {
	if disk != "" && disk != cluster.AnyDisk.String() {
		s = " disk=" + disk
	}
	if unit != "" && unit != cluster.NoUnit.String() {
		s += " unit=" + unit
	}
	return s
}

func writeClass(w io.Writer, c api.Class) {
	fmt.Fprintf(w, "%s: consistency=%s copies=%d", bytename.Path(c.Exact()), c.Consistency, c.Copies)
	if c.MinCopies != nil {
		fmt.Fprint(w, listing.MinCopies(" ", *c.MinCopies))
	}
	if c.Code != "" {
		fmt.Fprintf(w, " ec=%s", c.Code)
	}
	fmt.Fprint(w, where(c.Disk, c.Unit))
	if c.ReadAhead != "" {
		fmt.Fprintf(w, " readahead=%s", c.ReadAhead)
	}
	if c.OldVersions != "" {
		fmt.Fprintf(w, " old_versions=%s", c.OldVersions)
	}
	fmt.Fprintln(w, c.Settings(" "))
}
