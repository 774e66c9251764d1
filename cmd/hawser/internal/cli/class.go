package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
)

func (s *shared) class() *cobra.Command {
	cmd := &cobra.Command{
		Use: "class", Short: "Manage storage classes: consistency, replication, erasure coding and placement",
		Long: "A class is a directory's storage policy. New files and subdirectories inherit it;\n" +
			"`hawser class set --convert` also applies it to existing ones. PATH starts with the volume name.",
	}
	client := s.admin(cmd)
	get := &cobra.Command{
		Use: "get PATH", Short: "Show the class of a file or directory", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				class, err := c.Class(ctx, args[0])
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), class, func(w io.Writer) { writeClass(w, class) })
			})
		},
	}
	convert, noWait := false, false
	var set *cobra.Command
	requested := func(args []string) (api.Class, error) {
		settings, err := classSettings(set, args[1:])
		if err != nil {
			return api.Class{}, err
		}
		class, err := parseClass(args[0], settings)
		class.Convert = convert
		return class, err
	}
	set = &cobra.Command{
		Use: "set PATH [KEY=VALUE...]", Args: cobra.MinimumNArgs(1),
		Short: "Set the class of a directory",
		Long: "Set the class that new files and subdirectories of PATH inherit. Give each setting as KEY=VALUE or\nas a flag.\n\n" +
			"  consistency  strict or relaxed\n" +
			"  copies       number of replicas: 1, 2 or 3\n" +
			"  min_copies   fewest replicas to acknowledge a write with while stores are unavailable:\n" +
			"               1 to copies, or default (2; 1 with copies=1 or a single store)\n" +
			"  ec           erasure code, such as 4+2, or none\n" +
			"  disk         the only disk type to use: ssd, hdd or any (see `hawser disk list`)\n" +
			"  unit         stripe unit: 1MiB, 2MiB, 4MiB, 8MiB, 16MiB or none\n" +
			"  readahead    adaptive, none, or a fixed window: a power of two from 1MiB to 64MiB\n" +
			"  remote       move the data of cold files to this remote (see `hawser remote list`), or none\n" +
			"  remote_after time without a change that makes a file cold, such as 30d, or default:\n" +
			"               one hour, but --convert moves all existing data\n\n" +
			"With fewer stores than min_copies, writes wait. A slow store never reduces the number of copies.\n" +
			"Writes of up to 16 KiB go to the Raft log first, and need only its quorum.\n\n" +
			"With ec, long sequential writes are erasure-coded immediately. Other data stays replicated until\n" +
			"it has been cold for ec.after.\n\n" +
			"--convert applies the class, except consistency, to existing files and their data. The conversion\n" +
			"continues in the background if you interrupt the command: see `hawser class conversions`.\n" +
			"Where conversions overlap, the later one decides.\n\n" +
			"A change that reduces redundancy says so, and asks on a terminal unless you pass --yes.",
		RunE: func(cmd *cobra.Command, args []string) error {
			class, err := requested(args)
			if err != nil {
				return err
			}
			if class == (api.Class{Path: args[0]}) {
				return errors.New("nothing to set: pass consistency=strict|relaxed, copies=1|2|3, min_copies=default|1|2|3, ec=none|K+M, disk=any|ssd|hdd, remote=none|NAME, unit=none|1MiB|...|16MiB or readahead=adaptive|none|1MiB|...|64MiB; or --convert, to apply the current class to existing files")
			}
			err = with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				if class, err = c.SetClass(ctx, class); err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), class, func(w io.Writer) { writeClass(w, class) })
			})
			if err != nil || !convert || noWait {
				return err
			}
			c, err := client()
			if err != nil {
				return err
			}
			return awaitConversion(cmd.Context(), c, class, cmd.ErrOrStderr())
		},
	}
	addClassFlags(set)
	set.Flags().BoolVar(&convert, "convert", false, "also convert existing files under PATH")
	set.Flags().BoolVar(&noWait, "no-wait", false, "do not wait until the conversion is done")
	s.askBeforeLoss(set, new(bool), func(ctx context.Context, c *api.Client, args []string) []string {
		class, err := requested(args)
		if err != nil {
			return nil
		}
		return classLosses(ctx, c, class)
	})
	conversions := &cobra.Command{
		Use: "conversions", Short: "List running and recent conversions", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				list, err := c.Conversions(ctx)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), list, func(w io.Writer) { writeConversions(w, list) })
			})
		},
	}
	cancel := &cobra.Command{
		Use: "cancel PATH", Short: "Cancel the conversion of PATH; converted files stay converted", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				return c.CancelConversion(ctx, api.ConversionRequest{Path: args[0]})
			})
		},
	}
	cmd.AddCommand(s.outputFlag(get), s.outputFlag(set), s.classList(client), s.outputFlag(conversions), cancel)
	return cmd
}

// awaitConversion shows the progress of a conversion until it ends.
func awaitConversion(ctx context.Context, c *api.Client, class api.Class, w io.Writer) error {
	last := ""
	for {
		select {
		case <-ctx.Done():
			fmt.Fprintln(w, "the conversion continues in the background: see `hawser class conversions`, or stop it with `hawser class cancel`")
			return nil
		case <-time.After(500 * time.Millisecond):
		}
		x, ok, err := conversionOf(ctx, c, class)
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil:
			return fmt.Errorf("failed to read the progress of the conversion, which continues in the background: %w", err)
		case !ok:
			return errors.New("the conversion was superseded by another: see `hawser class conversions`")
		}
		if line := progressOf(&x); line != last {
			fmt.Fprintln(w, line)
			last = line
		}
		switch {
		case x.State == "cancelled":
			return errors.New("the conversion was cancelled")
		case !x.Running():
			return nil
		}
	}
}

// conversionOf returns the conversion that setting a class has started.
func conversionOf(ctx context.Context, c *api.Client, class api.Class) (api.Conversion, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	list, err := c.Conversions(ctx)
	i := slices.IndexFunc(list, func(x api.Conversion) bool { return x.ID == class.Conversion && x.Path == class.Path })
	if err != nil || i < 0 {
		return api.Conversion{}, false, err
	}
	return list[i], true, nil
}

func progressOf(x *api.Conversion) string {
	s := fmt.Sprintf("%s: pass %d, %d of %d files; %d blobs, %s converted", x.State, x.Pass, x.Walked, x.Files, x.Blobs, humanize.IBytes(x.Bytes))
	if x.Kept > 0 {
		s += fmt.Sprintf("; %d blobs skipped because they are shared with files that need more redundancy or another location", x.Kept)
	}
	if x.Errors > 0 {
		s += fmt.Sprintf("; %d attempts failed", x.Errors)
	}
	return s
}

func writeConversions(w io.Writer, list []api.Conversion) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no conversions")
		return
	}
	t := newTable(w)
	fmt.Fprintln(t, "PATH\tCLASS\tSTATE\tSINCE\tPASS\tFILES\tBLOBS\tDATA\tKEPT\tERRORS")
	for _, x := range list {
		since := x.Begun
		if x.Ended != nil {
			since = *x.Ended
		}
		fmt.Fprintf(t, "%s\tcopies=%d%s ec=%s%s\t%s\t%s\t%d\t%d of %d\t%d\t%s\t%d\t%d\n", x.Path, x.Copies, minCopies(" ", x.MinCopies), x.Code, where(x.Disk, x.Unit)+x.Settings(" "), x.State, humanize.Time(since),
			x.Pass, x.Walked, x.Files, x.Blobs, humanize.IBytes(x.Bytes), x.Kept, x.Errors)
	}
	t.flush()
}

// parseClass reads "consistency=relaxed copies=2 ec=4+2".
func parseClass(path string, words []string) (api.Class, error) {
	class := api.Class{Path: path}
	for _, w := range words {
		key, value, ok := strings.Cut(strings.ToLower(w), "=")
		switch {
		case !ok:
			return class, fmt.Errorf("%q is not KEY=VALUE: write consistency=strict|relaxed, copies=1|2|3, min_copies=default|1|2|3, ec=none|K+M, disk=any|ssd|hdd, remote=none|NAME, unit=none|1MiB|...|16MiB or readahead=adaptive|none|1MiB|...|64MiB", w)
		case key == "consistency":
			if value != "strict" && value != "relaxed" {
				return class, fmt.Errorf("consistency is %q: it must be strict or relaxed", value)
			}
			class.Consistency = value
		case key == "copies":
			n, err := strconv.ParseUint(value, 10, 8)
			if err != nil || n < 1 || n > 3 {
				return class, fmt.Errorf("copies is %q: it must be 1, 2 or 3", value)
			}
			class.Copies = uint8(n)
		case key == "min_copies":
			n := slices.Index([]string{"default", "1", "2", "3"}, value)
			if n < 0 {
				return class, fmt.Errorf("min_copies is %q: it must be 1, 2, 3 or default", value)
			}
			class.MinCopies = new(uint8(n))
		case key == "ec":
			code, err := cluster.ParseCode(value)
			if err != nil {
				return class, err
			}
			class.Code = code.String()
		case key == "disk":
			disk, err := cluster.ParseDiskClass(value)
			if err != nil {
				return class, err
			}
			class.Disk = disk.String()
		case key == "unit":
			if size, err := conf.ParseSize(value); err == nil {
				value = size.String()
			} else if value != "none" {
				return class, fmt.Errorf("unit: %w", err)
			}
			unit, err := cluster.ParseStripeUnit(value)
			if err != nil {
				return class, err
			}
			class.Unit = unit.String()
		case key == "readahead":
			if size, err := conf.ParseSize(value); err == nil {
				value = size.String()
			}
			ahead, err := cluster.ParseReadAhead(value)
			if err != nil {
				return class, err
			}
			class.ReadAhead = ahead.String()
		case key == "remote":
			if _, class.Remote, _ = strings.Cut(w, "="); value == "" { // a name keeps its case
				return class, errors.New("remote is empty: it must be a name from `hawser remote list`, or none")
			}
		case key == "remote_after":
			after, err := api.ParseRemoteAfter(value)
			if err != nil {
				return class, err
			}
			class.RemoteAfter = after.String()
		default:
			return class, fmt.Errorf("unknown class key %q: use consistency, copies, min_copies, ec, disk, unit, readahead, remote or remote_after", key)
		}
	}
	return class, nil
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

// minCopies formats min_copies after a separator, unless it is the default.
func minCopies(sep string, n uint8) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%smin_copies=%d", sep, n)
}

func writeClass(w io.Writer, c api.Class) {
	fmt.Fprintf(w, "%s: consistency=%s copies=%d", c.Path, c.Consistency, c.Copies)
	if c.MinCopies != nil {
		fmt.Fprint(w, minCopies(" ", *c.MinCopies))
	}
	if c.Code != "" {
		fmt.Fprintf(w, " ec=%s", c.Code)
	}
	fmt.Fprint(w, where(c.Disk, c.Unit))
	if c.ReadAhead != "" {
		fmt.Fprintf(w, " readahead=%s", c.ReadAhead)
	}
	fmt.Fprintln(w, c.Settings(" "))
}
