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

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
)

func lifecycleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "lifecycle", Short: "Copy, move and delete old checkpoints and scratch files by rule",
		Long: "A lifecycle rule covers the entries of one directory that match a pattern. A subdirectory is one entry.\nEntries that are still being written are neither touched nor counted.\n\n" +
			"A purge rule, which has --purge-after, instead deletes single files that nobody uses, anywhere below its directory.",
		Example: "  hawser lifecycle set /main/run1 --match 'step-*' --keep 3 --dry-run\n  hawser lifecycle list",
	}
	cmd.AddCommand(lifecycleSet(), lifecycleList(), lifecycleShow(), lifecycleDue(), lifecycleRemove())
	return cmd
}

const matchHelp = "the rule's `pattern` for names, such as 'step-*'; optional if the directory has one rule"

// findLifecycleRule returns the rule for a pattern in the directory that is the command's
// argument. The rule has no settings if it is new.
func findLifecycleRule(ctx context.Context, c *call, match string) (api.LifecycleRule, error) {
	path := c.args[0]
	list, err := c.LifecycleRules(ctx, cmp.Or(path, "/"))
	for _, r := range list {
		if r.Match == match || match == "" && len(list) == 1 {
			return r.LifecycleRule, nil
		}
	}
	if err == nil && match == "" {
		err = fmt.Errorf("%q has %d lifecycle rules: give a pattern, such as --match 'step-*'", path, len(list))
	}
	return api.LifecycleRule{Path: path, Match: match}, err
}

// findCoveredRule returns the only rule of the directory that a junction covers at the command's
// path. Otherwise, or if the inner volume has a rule there, it returns notFound.
func findCoveredRule(ctx context.Context, c *call, notFound error) (api.LifecycleRule, error) {
	resolved := withoutJunctions(ctx, c.Client, c.args[0])
	rules, err := c.LifecycleRules(ctx, "")
	rules = slices.DeleteFunc(rules, func(r api.LifecycleStatus) bool {
		return r.Path != resolved && (!r.Covered || withoutJunctions(ctx, c.Client, r.Path) != resolved)
	})
	if err != nil || len(rules) != 1 || !rules[0].Covered {
		return api.LifecycleRule{}, notFound
	}
	return rules[0].LifecycleRule, nil
}

func lifecycleSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set PATH", Short: "Create or change a lifecycle or purge rule", Args: cobra.ExactArgs(1),
		Long: "Change the given settings and keep the others; the value none turns one off. A new rule also\n" +
			"applies to existing entries, so try --dry-run first. A PATH with wildcards covers each\n" +
			"directory that matches, now or later, separately. If it matches too many entries, the rule\n" +
			"skips the directories of the owner who has the most. Write \\* for a directory whose name is *.\n\n" +
			"In a sticky directory, --keep deletes a user's entry only for newer entries of the same user, the\n" +
			"directory's owner or root. With --marker, the entries that lack it stay until you delete them.\n\n" +
			"--copy-to writes the objects PREFIX/ENTRY/FILE. If PATH has wildcards, the name of the matching directory\n" +
			"precedes ENTRY. The manifest lists the objects and symbolic links. Empty directories and special files are\n" +
			"not copied, and holes are sent as zeros. A copy fails if the entry's owner cannot read all of the entry.\n\n" + graceHelp + "\n" +
			"A pass that would delete a large share of its tree waits for `hawser deletions confirm`, even with --yes.",
		Example: "  hawser lifecycle set /main/run1 --match 'step-*' --keep 3 --marker .metadata --dry-run\n" +
			"  hawser lifecycle set '/main/runs/*' --match 'step-*' --keep 3 --copy-to lake:runs\n" +
			"  hawser lifecycle set /main/run2 --match '*.pt' --ec 4+2 --ec-after 1d --delete-after 90d\n" +
			"  hawser lifecycle set /scratch --purge-after 30d --dry-run",
	}
	match := cmd.Flags().String("match", "", matchHelp)
	dryRun := cmd.Flags().Bool("dry-run", false, "show what the rule would do now, and change nothing")
	for _, x := range new(lifecycle.Rule).Settings() {
		if x.Bool {
			cmd.Flags().Bool(flagName(x.Key), false, x.Help)
		} else {
			cmd.Flags().String(flagName(x.Key), "", x.Help)
		}
	}
	var confirmed bool
	var graceUntil time.Time
	find := func(ctx context.Context, c *call) (api.LifecycleRule, error) {
		if cmd.Flags().Changed("purge-after") {
			return findPurgeRule(ctx, c, *match)
		}
		return findLifecycleRule(ctx, c, *match)
	}
	withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		r, err := find(ctx, c)
		if err != nil {
			return err
		}
		if err := readLifecycleFlags(cmd, &r); err != nil {
			return err
		}
		notePurgeUnderSnapshots(ctx, c, r)
		if *dryRun {
			return previewLifecycle(ctx, c, r, "dry run: nothing was changed\n")
		}
		r.Confirmed = confirmed
		if r, err = c.SetLifecycleRule(ctx, r); err != nil {
			return err
		}
		if !confirmed {
			writeGrace(cmd.ErrOrStderr(), graceUntil)
		}
		return printResult(cmd, r, func(w io.Writer) { fmt.Fprintln(w, "set", describeLifecycleRule(r)) })
	}))
	return askBeforeLoss(cmd, &confirmed, func(ctx context.Context, c *call) (losses []string) {
		if *dryRun {
			return nil
		}
		old, err := find(ctx, c)
		next := old
		if err == nil && readLifecycleFlags(cmd, &next) == nil {
			losses, graceUntil = ruleChangeLosses(ctx, c.Client, old, next)
		}
		return losses
	})
}

// notePurgeUnderSnapshots says if snapshots keep what a purge rule deletes. It is only advice, so it ignores errors.
func notePurgeUnderSnapshots(ctx context.Context, c *call, r api.LifecycleRule) {
	if !r.Purges() {
		return
	}
	path := withoutJunctions(ctx, c.Client, r.Path)
	volume, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if list, _ := c.Snapshots(ctx, volume); len(list) > 0 && apply.HasSnapshots(list[0]) {
		fmt.Fprintln(c.cmd.ErrOrStderr(), "note:", apply.PurgeUnderSnapshots(path))
	}
}

func readLifecycleFlags(cmd *cobra.Command, r *api.LifecycleRule) error {
	for _, x := range r.Settings() {
		if f := cmd.Flag(flagName(x.Key)); f.Changed {
			if err := x.Set(f.Value.String()); err != nil {
				return fmt.Errorf("--%s is %q: %w", f.Name, f.Value, err)
			}
		}
	}
	return r.Check(r.Path)
}

func describeLifecycleRule(r api.LifecycleRule) string {
	return fmt.Sprintf("rule for %q in %s: %s", r.Match, bytename.Path(r.Path), quoteUnprintable(r.Describe()))
}

func lifecycleShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show PATH", Short: "Show what a lifecycle rule does with each entry, and why", Args: cobra.ExactArgs(1),
		Example: "  hawser lifecycle show /main/run1",
	}
	match := cmd.Flags().String("match", "", matchHelp)
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		r, err := findLifecycleRule(ctx, c, *match)
		if err != nil {
			return err
		}
		if r.Describe() == "" {
			return fmt.Errorf("%q has no rule for %q: see `hawser lifecycle list`", r.Path, r.Match)
		}
		return previewLifecycle(ctx, c, r, "")
	}))
}

func previewLifecycle(ctx context.Context, c *call, r api.LifecycleRule, footer string) error {
	if r.Purges() {
		return summarizeDueFiles(c, api.DueRequest{LifecycleRule: r}, footer)
	}
	p, err := c.PreviewLifecycleRule(ctx, r)
	if err != nil {
		return err
	}
	if p.Missing {
		return fmt.Errorf("there is no directory %q", r.Path)
	}
	return printResult(c.cmd, p, func(w io.Writer) {
		fmt.Fprintln(w, describeLifecycleRule(r))
		t := newTable(w)
		fmt.Fprintln(t, "ENTRY\tMODIFIED\tFILES\tSIZE\tACTION\tREASON")
		for _, e := range p.Entries {
			fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\t%s\n",
				bytename.Path(e.Name), e.Time.Local().Format(time.DateTime), e.Files, humanize.IBytes(e.Bytes), lifecycleAction(e), e.Reason)
		}
		t.flush()
		n, bytes := p.Deletions()
		fmt.Fprintf(w, "to delete: %d of %d (%s)\n", n, len(p.Entries), humanize.IBytes(bytes))
		writeBrake(w, r.Safety(), safety.Share{Doomed: uint64(n), Total: uint64(len(p.Entries))})
		fmt.Fprint(w, footer)
	})
}

func lifecycleAction(e lifecycle.Entry) (action string) {
	if e.Copy {
		action = "copy, "
	}
	switch {
	case e.Skip:
		return "skip"
	case !e.NotBefore.IsZero():
		return action + "delete after " + e.NotBefore.Local().Format(time.TimeOnly)
	case e.Delete:
		return action + "delete"
	case e.Move:
		return action + "move"
	}
	return action + "keep"
}

func lifecycleList() *cobra.Command {
	return report(&cobra.Command{
		Use: "list", Short: "List the lifecycle and purge rules and their progress", Args: cobra.NoArgs, Example: "  hawser lifecycle list",
	}, time.Minute, func(ctx context.Context, c *call) ([]api.LifecycleStatus, error) {
		return c.LifecycleRules(ctx, "")
	}, func(w io.Writer, list []api.LifecycleStatus) {
		if len(list) == 0 {
			fmt.Fprintln(w, "no lifecycle rules")
		}
		for _, r := range list {
			state := "waiting for the first scan"
			if !r.Scanned.IsZero() {
				state = "last scan: " + humanize.Time(r.Scanned)
			}
			fmt.Fprintf(w, "%s\n  matched: %d, skipped: %d; in total copied: %d, moved: %d, deleted: %d (%s)\n  %s\n", describeLifecycleRule(r.LifecycleRule)+listing.CoveredNote(r.Covered),
				r.Entries, r.Skipped, r.Copied, r.Moved, r.Deleted, humanize.IBytes(r.DeletedBytes), quoteUnprintable(cmp.Or(r.Error, r.Activity, state)))
			if r.Postponed > 0 {
				fmt.Fprintf(w, "  to delete: %d; ", r.Postponed)
				writeGrace(w, r.GraceUntil)
			}
		}
	})
}

func lifecycleRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove PATH", Short: "Remove a lifecycle or purge rule; the entries and their copies stay", Args: cobra.ExactArgs(1),
		Long:    "Remove a rule. Other rules then apply to the entries that they skipped because of it.\n\n" + graceHelp,
		Example: "  hawser lifecycle remove /main/run1 --match 'step-*'",
	}
	match := cmd.Flags().String("match", "", matchHelp)
	var confirmed bool
	report(cmd, time.Minute, func(ctx context.Context, c *call) (api.LifecycleRule, error) {
		r, err := findLifecycleRule(ctx, c, *match)
		if err != nil {
			r, err = findCoveredRule(ctx, c, err)
		}
		if err != nil {
			return r, err
		}
		r.Confirmed = confirmed
		return c.RemoveLifecycleRule(ctx, r)
	}, func(w io.Writer, r api.LifecycleRule) { fmt.Fprintln(w, "removed", describeLifecycleRule(r)) })
	return askBeforeLoss(cmd, &confirmed, func(ctx context.Context, c *call) []string {
		r, err := findLifecycleRule(ctx, c, *match)
		if err != nil {
			return nil
		}
		return ruleRemovalLosses(ctx, c.Client, r)
	})
}
