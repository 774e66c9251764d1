package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
)

func applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply", Short: "Make volumes, classes, quotas, schedules, exports and addresses match a file", Args: cobra.NoArgs,
		Long: "Validate a YAML file, show how the cluster differs from it, and make those changes. It creates missing\n" +
			"directories, deletes no data, and is safe to repeat. What the file does not list stays, but an\n" +
			"exports section must list all rules. `hawser cluster dump` prints a file to start from.\n\n" +
			"  volumes:     [{name: scratch, copies: 2}, {name: sets}]\n" +
			"  junctions:   [{path: /main/sets, volume: sets}]\n" +
			"  directories: [{path: /main/runs, mode: \"0770\", user: 1000, group: 1000}]\n" +
			"  classes:     [{path: /main/runs, consistency: relaxed}]\n" +
			"  quotas:      [{path: /main/runs, size: 10TiB}]\n" +
			"  snapshots:   [{volume: main, daily: 7}]\n" +
			"  exports:     [{path: /main, clients: [\"10.0.0.0/24(rw)\"]}]\n" +
			"  addresses:   [{address: 10.0.0.50/24}]\n\n" +
			"It converts no existing file to another class. These changes need --allow-reduced-protection:\n\n" +
			"  - another owner or wider access for a directory that is not empty, also through an export or a junction\n" +
			"  - less redundancy or durability for the new files of such a directory\n" +
			"  - a schedule that keeps fewer snapshots or backups\n" +
			"  - a rule that can delete or move existing entries, or that stops copying",
		Example: "  hawser apply -f cluster.yaml --dry-run\n  hawser apply -f cluster.yaml",
	}
	var options apply.Options
	file := cmd.Flags().StringP("file", "f", "", "the cluster file, or - for standard input (required)")
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "validate and show the changes without making them")
	cmd.Flags().BoolVar(&options.AllowRisk, "allow-reduced-protection", false, "accept wider access, less redundancy or durability for new files, and fewer future snapshots")
	cmd.Flags().BoolVar(&options.RemoveExports, "remove-exports", false, "remove the exports and rules that the file's exports section omits, instead of failing")
	exitCode := cmd.Flags().Bool("exit-code", false, "with --dry-run, exit 2 if the cluster differs from the file; an error still exits 1")
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		if *exitCode && !options.DryRun {
			return usageError(cmd, errors.New("--exit-code needs --dry-run"))
		}
		if *file == "" {
			return usageError(cmd, errors.New("missing flag -f FILE"))
		}
		plan, err := readInput(cmd, *file, func(name string, r io.Reader) (*apply.Plan, error) { return apply.NewPlan(ctx, c.Client, name, r) })
		if err != nil {
			return err
		}
		if wantsJSON(cmd) {
			err = carryOut(ctx, c, plan, options)
			err = cmp.Or(err, writeJSON(c.out, plan))
		} else {
			err = runPlan(ctx, c, plan, options)
		}
		if err == nil && *exitCode && len(plan.Changes) > 0 {
			return ExitStatus(2)
		}
		return err
	}))
}

// carryOut runs a plan, and adds notices about the subdirectories that its each_child quotas leave out.
// It counts them afterwards, because the file can create some and give them quotas of their own.
func carryOut(ctx context.Context, c *call, plan *apply.Plan, options apply.Options) error {
	if err := plan.Run(ctx, options); err != nil || options.DryRun {
		return err
	}
	for _, quota := range plan.EachChild {
		if notice := leftOutNotice(c, quota); notice != "" {
			plan.Notices = append(plan.Notices, notice)
		}
	}
	return nil
}

// runPlan prints the whole diff before it makes the first change.
func runPlan(ctx context.Context, c *call, plan *apply.Plan, options apply.Options) error {
	w := c.out
	for _, change := range plan.Changes {
		fmt.Fprintln(w, change)
		if change.Risk != "" {
			fmt.Fprintln(w, "  warning:", oneLine(change.Risk))
		}
	}
	reported := time.Now()
	options.Progress = func(done int) {
		if time.Since(reported) > 2*time.Second {
			fmt.Fprintf(w, "%d of %d changes done\n", done, len(plan.Changes))
			reported = time.Now()
		}
	}
	err := carryOut(ctx, c, plan, options)
	writeEach(w, "notice:", plan.Notices)
	switch count := english.Plural(len(plan.Changes), "change", ""); {
	case err != nil:
	case len(plan.Changes) == 0:
		fmt.Fprintln(w, "No changes.")
	case options.DryRun:
		fmt.Fprintf(w, "Dry run: %s not applied.\n", count)
	default:
		fmt.Fprintf(w, "Applied %s.\n", count)
	}
	return err
}

func clusterDump() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dump", Short: "Print the cluster's configuration as a file for `hawser apply`", Args: cobra.NoArgs,
		Long: "Print the cluster's configuration as a file for `hawser apply`. To find the directories that have\n" +
			"their own class, it reads every inode: raise --timeout for large volumes.",
		Example: "  hawser cluster dump",
	}
	return withJSON(action(cmd, flagTimeout, func(ctx context.Context, c *call) error {
		if err := checkMayDump(ctx, c); err != nil {
			return err
		}
		doc, err := apply.Dump(ctx, c.Client)
		if err != nil {
			return err
		}
		if wantsJSON(cmd) {
			return writeJSON(c.out, doc)
		}
		return doc.WriteYAML(c.out)
	}))
}

// checkMayDump refuses a token without the role admin. A dump scans every volume, and would
// delay the scans of monitoring scripts meanwhile. It hides nothing that single calls return.
func checkMayDump(ctx context.Context, c *call) error {
	if serverURLs(c.cmd) == "" {
		return nil
	}
	_, err := c.APITokens(ctx) // a cheap call of that role
	if errors.Is(err, cluster.EACCES) {
		return fmt.Errorf("a dump needs a token with the role admin: %w", err)
	}
	return err
}
