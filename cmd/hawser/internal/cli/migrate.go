package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

// maxMigrationFailures is how many failed attempts in a row end the wait for a migration.
const maxMigrationFailures = 5

func migrateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "migrate SOURCE PATH", Short: "Copy a tree from a directory or an NFS server into the cluster", Args: cobra.ExactArgs(2),
		Long: "Copy SOURCE into PATH with its owners, modes, times, ACLs, extended attributes, links, special files\n" +
			"and holes. SOURCE is nfs://HOST[:PORT]/EXPORT, or a directory in a node's migrate.directories.\n" +
			"All nodes of the volume that can read it share the work. It is never written.\n\n" +
			"Repeating the command copies only what has changed, and keeps files that clients have changed in\n" +
			"PATH. The copy continues in the background if you interrupt the command, and resumes after a crash.\n" +
			"A file that a client has open for writing is kept even with --overwrite. Reading can update the source's\n" +
			"access times. NFS does not show project IDs or flags, so list those on the server with `lsattr -Rp`.\n\n" +
			"Patterns of --exclude:\n" +
			"  old/logs         a path that ends with these names\n" +
			"  /old/logs        that path from the top of SOURCE\n" +
			"  cache/           only directories\n" +
			"  /runs/**/core    /runs/a/b/core, but not /runs/core\n\n" +
			"--files-from needs an earlier full pass, and has no dry run. Separate the paths by newlines or NUL bytes.\n" +
			"A listed directory covers its own entries, but only those subdirectories that are listed or new.",
		Example: "  hawser migrate nfs://filer/vol/home /main/home --rate 500MiB/s\n" +
			"  hawser migrate /lustre/projects /main/projects --delete --verify",
	}
	var req api.MigrationRequest
	flags := cmd.Flags()
	flags.BoolVar(&req.Delete, "delete", false, "delete the copies of files that the source no longer has")
	dryRun := flags.Bool("dry-run", false, "list what the pass would copy, move and delete, and change nothing")
	trash := flags.Duration("trash", 0, "how long hawser rm undo can restore what the pass replaces or deletes; 0 frees it at once (default: volumes.keep_removed)")
	flags.Int64Var(&req.Brake, "brake", 0, "wait for confirmation before deleting more than this `percent` of the copy; 100 never waits (default 50)")
	flags.BoolVar(&req.Verify, "verify", false, "compare the contents of every file with its copy, and replace a copy that differs")
	flags.BoolVar(&req.Overwrite, "overwrite", false, "also replace, and with --delete remove, what clients have created or changed in PATH")
	flags.BoolVar(&req.Force, "force", false, "accept a PATH that is not empty, or that was copied from another source")
	flags.StringArrayVar(&req.Exclude, "exclude", nil, "neither copy nor delete what matches a `pattern`, as in rsync, now and in later passes; may be repeated")
	flags.StringArrayVar(&req.DropExclude, "drop-exclude", nil, "stop excluding a `pattern` of the earlier passes; may be repeated")
	flags.Func("rate", "limit on reading the source, in `bytes` per second for all nodes together; 0 for none (default: that of the last pass)", func(text string) (err error) {
		req.Rate, err = parse.Rate(text)
		req.DropRate = req.Rate == 0
		return err
	})
	flags.IntVar(&req.Parallel, "parallel", 0, fmt.Sprintf("transfers that each node runs at a time (default: that of the last pass, or %d)", migrate.DefaultParallel))
	listFile := flags.String("files-from", "", "visit only the paths in a `file` that lists the changes since the last pass began; - for standard input")
	flags.Func("map-users", "give users other ids, by a `list` of FROM:TO and FIRST-LAST:TO (default: that of the last pass)", req.Users.Add)
	flags.Func("map-groups", "give groups other ids, by a `list` like that of --map-users", req.Groups.Add)
	allowRepeats(cmd, "map-users", "map-groups")
	flags.StringVar(&req.Node, "node", "", "the node that lists a local SOURCE (default: that of the last pass, or this one)")
	flags.StringVar(&req.Version, "nfs-version", "", "the NFS `version`: "+strings.Join(source.Versions, ", ")+" (default: that of the last pass, or the first that works)")
	flags.BoolVar(&req.TrustModes, "trust-modes", false, "accept a server or mount that does not disclose ACLs, because no file has one")
	noWait := flags.Bool("no-wait", false, "return at once; see the progress with hawser migrate status")
	cmd.AddCommand(migrateStatus(), migrateList(), migrateReport(), migrateCancel(), migrateForget())
	return withJSON(action(cmd, time.Minute, func(_ context.Context, c *call) (err error) {
		if req.Source, req.FilePath = c.args[0], api.NewFilePath(c.args[1]); strings.HasPrefix(req.Source, ".") {
			if req.Source, err = filepath.Abs(req.Source); err != nil {
				return err
			}
		}
		req.Trash = ifChanged(cmd, "trash", *trash)
		req.FilesFrom = *listFile != ""
		if *dryRun {
			return previewMigration(c, req)
		}
		m, err := beginMigration(c, req, *listFile)
		if err != nil {
			return err
		}
		return showMigration(c, m, !*noWait)
	}))
}

func migrateStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status PATH", Short: "Show the progress or the result of a migration", Args: cobra.ExactArgs(1),
		Example: "  hawser migrate status /main/home --wait",
	}
	wait := cmd.Flags().Bool("wait", false, "show the progress until the pass ends, and fail unless it is complete")
	return withJSON(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		m, err := c.Migration(ctx, c.args[0])
		if err != nil {
			return err
		}
		return showMigration(c, m, *wait)
	}))
}

// showMigration prints a migration. If wait is set, it first waits for the end of the pass, and
// returns an error unless that is complete.
func showMigration(c *call, m api.Migration, wait bool) error {
	progress, pass := progressLog{w: c.errOut}, m.Pass
	err := c.await(func() bool {
		return wait && m.Pass == pass && (m.State == api.MigrationRunning || m.State == api.MigrationRetrying && m.Failures < maxMigrationFailures)
	}, func() { progress.show(migrationProgress(m)) }, func(ctx context.Context) error {
		latest, err := c.Migration(ctx, m.Exact())
		if err == nil {
			m = latest
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the migration continues in the background (see `hawser migrate status`): %w", err)
	}
	if err := printResult(c.cmd, m, func(w io.Writer) { writeMigration(w, m) }); err != nil || !wait {
		return err
	}
	switch {
	case m.Pass != pass:
		return errors.New("another command has started a new pass")
	case m.State == api.MigrationHeld:
		return fmt.Errorf("the pass would delete %d entries, and has deleted %d of them: list them with --dry-run, "+
			"then run `hawser deletions confirm %s` or `hawser migrate cancel`", m.Waiting, m.Removed, bytename.Path(m.Path))
	case m.State == api.MigrationRetrying:
		return errors.New("the migration keeps failing; the cluster retries it until you run `hawser migrate cancel`")
	case m.State == api.MigrationIncomplete && m.Mounts > 0:
		return fmt.Errorf("entries that are not up to date: %d, including junctions and mounted file systems that were skipped: %d; "+
			"see `hawser migrate report`, which says what to do for each", m.Outstanding(), m.Mounts)
	case m.State == api.MigrationIncomplete:
		return fmt.Errorf("entries that are not up to date: %d", m.Outstanding())
	case m.State != api.MigrationDone:
		return fmt.Errorf("the migration ended as %s", m.State)
	}
	return nil
}

func migrationProgress(m api.Migration) string {
	line := fmt.Sprintf("found %d files (%s), copied %d (%s)", m.Files, humanize.IBytes(m.Bytes), m.Copied, humanize.IBytes(m.CopiedBytes))
	if m.Verify {
		line += ", verified " + humanize.IBytes(m.Verified)
	}
	if m.Failed > 0 {
		line += fmt.Sprintf(", failed %d", m.Failed)
	}
	if m.Waiting > 0 {
		line += fmt.Sprintf("; %d deletions wait (see `hawser health`)", m.Waiting)
	}
	if m.Error != "" {
		line += "; will retry after: " + m.Error
	}
	return line
}

func migrationSource(m api.Migration) string {
	if m.Node != "" {
		return fmt.Sprintf("%s on %s", bytename.Path(m.Source), m.Node)
	}
	return fmt.Sprintf("%s (NFSv%s)", bytename.Path(m.Source), m.Version)
}

func writeMigration(w io.Writer, m api.Migration) {
	took := max(m.AsOf.Sub(m.Started), time.Millisecond)
	fmt.Fprintf(w, "%s to %s: pass %d, %s after %v\n",
		migrationSource(m), bytename.Path(m.Path), m.Pass, m.State, took.Round(100*time.Millisecond))
	if m.FilesFrom {
		fmt.Fprintln(w, "scope:    only a list of changes")
	}
	if len(m.Exclude) > 0 {
		fmt.Fprintf(w, "excluded: %q\n", m.Exclude)
	}
	if m.Rate > 0 {
		fmt.Fprintf(w, "limit:    %s/s\n", humanize.IBytes(m.Rate))
	}
	fmt.Fprintf(w, "found:    %d files and %d directories, %s\n", m.Files, m.Directories, humanize.IBytes(m.Bytes))
	fmt.Fprintf(w, "copied:   %d files, %s (%s/s); updated %d, removed %d\n",
		m.Copied, humanize.IBytes(m.CopiedBytes), humanize.IBytes(uint64(float64(m.CopiedBytes)/took.Seconds())), m.Updated, m.Removed)
	writeMovesAndDeletions(w, m)
	if m.Verify {
		fmt.Fprintf(w, "verified: %s; repaired %d\n", humanize.IBytes(m.Verified), m.Repaired)
	}
	if m.Failed+m.Changed+m.Lossy > 0 {
		fmt.Fprintf(w, "report:   %d failed, %d changed during the copy, %d not fully kept; see `hawser migrate report`\n", m.Failed, m.Changed, m.Lossy)
	}
	if m.Skipped > 0 {
		fmt.Fprintf(w, "skipped:  %d of these were not copied at all\n", m.Skipped)
	}
	if m.Error != "" && m.State != api.MigrationIncomplete {
		fmt.Fprintln(w, "error:   ", m.Error)
	}
}

func migrateList() *cobra.Command {
	return report(&cobra.Command{
		Use: "list", Short: "List the migrations", Args: cobra.NoArgs, Example: "  hawser migrate list",
	}, shortTimeout, func(ctx context.Context, c *call) ([]api.Migration, error) {
		return c.Migrations(ctx)
	}, asList("no migrations", func(w io.Writer, list []api.Migration) {
		fmt.Fprintln(w, "PATH\tSOURCE\tPASS\tSTATE\tFILES\tSIZE\tCOPIED\tFAILED")
		for _, m := range list {
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%d\t%s\t%s\t%d\n", bytename.Path(m.Path), migrationSource(m), m.Pass, m.State,
				m.Files, humanize.IBytes(m.Bytes), humanize.IBytes(m.CopiedBytes), m.Failed)
		}
	}))
}

func migrateReport() *cobra.Command {
	return report(&cobra.Command{
		Use: "report PATH", Short: "List what the latest pass could not copy or keep", Args: cobra.ExactArgs(1),
		Example: "  hawser migrate report /main/home",
	}, noTimeout, func(ctx context.Context, c *call) ([]api.MigrationFinding, error) {
		list := []api.MigrationFinding{}
		m, err := c.MigrationReport(ctx, api.MigrationRef{FilePath: api.NewFilePath(c.args[0])}, func(f api.MigrationFinding) { list = append(list, f) })
		if max(m.Failed+m.Changed, m.Lossy+m.Repaired) > migrate.MaxFindings {
			fmt.Fprintf(c.errOut, "beyond %d entries of a kind, the report has only examples: see `hawser migrate status` for the totals\n", migrate.MaxFindings)
		}
		return list, err
	}, asList("nothing to report", func(w io.Writer, list []api.MigrationFinding) {
		fmt.Fprintln(w, "KIND\tPATH\tREASON")
		for _, f := range list {
			fmt.Fprintf(w, "%s\t%s\t%s\n", f.Kind, bytename.Path(f.Path), quoteUnprintable(f.Reason))
		}
	}))
}

func migrateCancel() *cobra.Command {
	return report(&cobra.Command{
		Use: "cancel PATH", Short: "Stop a migration, or dismiss its failure; what it has copied stays", Args: cobra.ExactArgs(1),
		Example: "  hawser migrate cancel /main/home",
	}, shortTimeout, func(ctx context.Context, c *call) (api.Migration, error) {
		return c.CancelMigration(ctx, api.MigrationRef{FilePath: api.NewFilePath(c.args[0])})
	}, writeMigration)
}

func migrateForget() *cobra.Command {
	return report(&cobra.Command{
		Use: "forget PATH", Short: "Delete the record and the report of a migration; its files stay", Args: cobra.ExactArgs(1),
		Example: "  hawser migrate forget /main/home",
	}, noTimeout, func(ctx context.Context, c *call) (api.Migration, error) {
		return c.ForgetMigration(ctx, api.MigrationRef{FilePath: api.NewFilePath(c.args[0])})
	}, func(w io.Writer, m api.Migration) {
		fmt.Fprintln(w, "forgot the migration to", bytename.Path(m.Path))
	})
}
