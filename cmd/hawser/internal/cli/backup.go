package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/period"
)

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup", Short: "Back up volumes, restore them, and keep a copy at a second site",
		Long: "Back up volumes, restore them, and keep a copy at a second site. DEST holds the backups of one volume or cluster.\n" +
			"It is s3://BUCKET/PREFIX or REMOTE:PREFIX (see `hawser remote`), or a directory within backup.directories.\n" +
			"Jobs run in the cluster, and continue if you interrupt the command.",
		Example: "  hawser backup create /main s3://vault/main --every 1h --keep 48\n  hawser backup restore s3://vault/main /restored",
	}
	cmd.AddCommand(backupCreate(), backupRestore(), backupPromote(), backupList(), backupStatus(), backupVerify(), backupPrune(), backupCancel())
	return cmd
}

// The default limits of the jobs in a directory.
var (
	fixedRate    = humanize.IBytes(backup.DirectoryRate)
	yieldingRate = "a rate that grows with the disks and yields to clients"
)

func backupRateFlag(cmd *cobra.Command, o *backup.Options, inDirectory string) {
	cmd.Flags().Func("rate", "limit in `bytes` per second (default: the remote's limit, or in a directory "+inDirectory+")", func(text string) (err error) {
		o.Rate, err = parse.Rate(text)
		return err
	})
}

// backupKeyFlag defines --key, which must not be empty: an unset variable in a script must not turn encryption off.
func backupKeyFlag(cmd *cobra.Command, o *backup.Options, usage string) {
	cmd.Flags().Func("key", usage, func(name string) error {
		if o.Key = name; name == "" {
			return errors.New("give the name of a key: see `hawser key list`")
		}
		return nil
	})
}

const insistOnKey = "refuse DEST unless it is encrypted with the key of this `name`"

// retentionFlags defines the flags of a retention. The returned function gives the counts by period, which o lacks.
func retentionFlags(cmd *cobra.Command, o *backup.Options) func() period.Change {
	cmd.Flags().Uint32Var(&o.Keep, "keep", 0, "keep this `number` of the newest backups")
	cmd.Flags().DurationVar(&o.Within, "keep-within", 0, "keep the backups taken within this time of the newest")
	return periodFlags(cmd, "keep-", "`number` of %s backups to keep, each the first of its period")
}

func backupCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create VOLUME|DIR DEST", Short: "Back up a volume or the whole cluster, once or on a schedule, or archive a directory", Args: cobra.ExactArgs(2),
		Long: "Take a snapshot, and send what has changed since the last backup to DEST. The schedule, retention and\n" +
			"rate stay in force until you change them; 0 resets each. Without a retention, all backups are kept.\n" +
			"The VOLUME / is the whole cluster: every volume, also later ones, and the configuration.\n" +
			"A DIR is sent once, in full, to a DEST of its own. Exit status 0 means that the backup is complete.\n" +
			"A file with a hard link outside DIR is archived with only the names inside.\n\n" +
			"File data is not compressed, and a copied or cloned file is sent again. The periods of --keep-daily and\n" +
			"similar flags are in UTC, and weeks start on Monday. The backups of a deleted or excluded volume stay.\n\n" + graceHelp,
		Example: "  hawser backup create /main s3://vault/main\n  hawser backup create /main /mnt/nas/main --every 1h --keep-within 7d\n" +
			"  hawser backup create / s3://vault/site --every 1h --keep 24 --keep-daily 14 --keep-monthly 12 --exclude scratch --key vault\n" +
			"  hawser backup create /main/home/ada s3://vault/left/ada",
	}
	var o backup.Options
	cmd.Flags().DurationVar(&o.Every, "every", 0, "repeat at this interval")
	full := cmd.Flags().Bool("full", false, "send everything, and share nothing with earlier backups")
	junctions := junctionsFlag(cmd, "include the volumes in the junctions, now and later, each from its own snapshot; the choice stays in force")
	periods := retentionFlags(cmd, &o)
	backupRateFlag(cmd, &o, fixedRate)
	backupKeyFlag(cmd, &o, "`name` of the key that encrypts a new DEST, or that replaces the key of an encrypted one; none for a plain DEST")
	exclude := cmd.Flags().StringSlice("exclude", nil, "leave these `volumes` out of the backups at DEST, now and later")
	include := cmd.Flags().StringSlice("include", nil, "take these excluded `volumes` back in")
	var confirmed bool
	request := func(args []string) api.CreateBackupRequest {
		var exact *api.FilePath
		if !utf8.ValidString(args[0]) {
			exact = new(api.NewFilePath(args[0]))
		}
		return api.CreateBackupRequest{
			Volume: args[0], Directory: exact, Location: args[1], Full: *full, Rate: ifChanged(cmd, "rate", o.Rate), Every: ifChanged(cmd, "every", o.Every),
			Keep: ifChanged(cmd, "keep", o.Keep), KeepWithin: ifChanged(cmd, "keep-within", o.Within), KeepPeriods: periods(),
			Key: o.Key, Confirmed: confirmed, Junctions: ifChanged(cmd, junctionsFlagName, *junctions),
		}
	}
	backupJobCommand(cmd, func(ctx context.Context, c *call) (api.BackupJob, error) {
		if err := o.Check(); err != nil { // a refused command must not stop a volume's backups
			return api.BackupJob{}, err
		}
		if err := changeExclusions(ctx, c, *exclude, *include); err != nil {
			return api.BackupJob{}, err
		}
		if isWholeCluster(c.args[0]) {
			return createClusterBackup(ctx, c, request(c.args))
		}
		job, err := c.CreateBackup(ctx, request(c.args))
		writeGrace(cmd.ErrOrStderr(), job.GraceUntil)
		if err == nil && job.Options.Key == "" && o.Key == "" {
			warnOfPlaintext(ctx, c, job.Location)
		}
		if err == nil && *junctions && !job.Options.Junctions {
			noteUncovered(ctx, c, "the backup", c.args[0])
		}
		return job, err
	})
	return askBeforeLoss(cmd, &confirmed, func(ctx context.Context, c *call) []string {
		return retentionLosses(ctx, c.Client, request(c.args))
	})
}

// changeExclusions applies --exclude and --include. That precedes the request for a backup, so no excluded data is sent.
func changeExclusions(ctx context.Context, c *call, exclude, include []string) error {
	names := slices.Concat(exclude, include)
	for i, name := range names {
		isSame := func(other string) bool { return path.Join("/", other) == path.Join("/", name) }
		switch {
		case i < len(exclude) && slices.ContainsFunc(include, isSame):
			return usageError(c.cmd, fmt.Errorf("%q is in both --exclude and --include", name))
		case i < len(exclude) && isSame(c.args[0]):
			return usageError(c.cmd, fmt.Errorf("the backup of %q cannot leave out that volume itself", name))
		}
		if _, err := c.BackupJobs(ctx, name); err != nil { // a wrong name must leave the other volumes as they are
			return err
		}
	}
	for i, name := range names {
		if err := c.ExcludeVolume(ctx, api.ExclusionRequest{Volume: name, Location: c.args[1], Exclude: i < len(exclude)}); err != nil {
			return err
		}
	}
	return nil
}

// warnOfPlaintext points out a plain destination in a cluster that has encryption keys.
func warnOfPlaintext(ctx context.Context, c *call, location string) {
	keys, _ := c.Keys(ctx) // a failure must not hide that the job has started
	if len(keys) > 0 {
		fmt.Fprintf(c.errOut, "warning: the backups at %s are not encrypted, although the cluster has a key: "+
			"use a new destination with --key NAME, or confirm with --key none\n", location)
	}
}

// settingsFlags defines the flags that ask for a volume's settings. The returned function gives their request, or nil.
func settingsFlags(cmd *cobra.Command, moreTakenOver string) func() *backup.SettingsRequest {
	all := cmd.Flags().Bool("settings", false, "also restore the quotas, the seals, and the lifecycle and purge rules, whose deletions are paused")
	takeOver := cmd.Flags().Bool("take-over", false, "as --settings, and also restore the classes and lifecycle rules that write to remotes"+moreTakenOver)
	return func() *backup.SettingsRequest {
		if !*all && !*takeOver {
			return nil
		}
		return &backup.SettingsRequest{Scope: backup.AllSettings, TakeOver: *takeOver}
	}
}

func backupRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore DEST NEWVOLUME|NEWPATH", Short: "Restore a cluster, volume, file or tree from a backup, or follow backups", Args: cobra.ExactArgs(2),
		Long: "Restore a backup to a new volume, which is empty and read-only until it is complete.\n" +
			"Its files get their saved classes, unless you first create the volume with another class than the default.\n" +
			"The command lists the settings that it leaves out. Repeat it with --settings to add them.\n" +
			"With --path, restore one file or tree to NEWPATH in an existing volume. It appears there when it is complete.\n" +
			"The archive of a directory needs no --path.\n" +
			"The volumes in its junctions are restored and placed too. They keep their names if NEWVOLUME\n" +
			"does, and are otherwise named NEWVOLUME-NAME. If the command is interrupted, repeat it.\n" +
			"With / as NEWVOLUME, restore the backup of a whole cluster on a new one. Its exports open when all volumes are complete.\n" +
			"It ends with a list of what it could not bring back, and fails unless that is empty.\n\n" +
			"A restore only reads DEST. Reservations do not come back, imports and migrations become ordinary files, and\n" +
			"the grace periods of quotas and the ages under purge rules begin again. A volume whose pool is missing goes\n" +
			"to another pool. To end the restore of a volume, delete that volume.\n" +
			"For the archive of a directory within a junction, --path takes the path that `backup create` has printed.",
		Example: "  hawser backup restore s3://vault/main /restored --backup 12\n  hawser backup restore s3://vault/main /standby --follow\n" +
			"  hawser backup restore s3://vault/main /main/recovered --path /main/runs/42\n  hawser backup restore s3://vault/site /",
	}
	var o backup.Options
	cmd.Flags().Uint64Var(&o.Backup, "backup", 0, "`number` of the backup (default: the newest)")
	source := cmd.Flags().String("path", "", "restore only the file or tree that had this `path`")
	cmd.Flags().BoolVar(&o.Partial, "partial", false, "leave holes where file data in DEST is damaged, and name those files, instead of failing")
	cmd.Flags().Bool("ignore-space", false, "begin although the free space seems too small")
	cmd.Flags().BoolVar(&o.Follow, "follow", false, "keep the volume read-only and at the newest backup until it is promoted")
	cmd.Flags().DurationVar(&o.MaxLag, "max-lag", 0, "lag at which health warns (default: three intervals of the source's schedule, at least 5m)")
	backupKeyFlag(cmd, &o, insistOnKey)
	backupRateFlag(cmd, &o, yieldingRate)
	settings := settingsFlags(cmd, "; with /, also the floating addresses and the pools' DNS names")
	keepClass := cmd.Flags().Bool("keep-class", false, "give all files the new volume's own class, by default three copies, instead of their saved classes")
	request := func(args []string) api.BackupRequest {
		asked := settings()
		if *keepClass {
			asked = cmp.Or(asked, &backup.SettingsRequest{Scope: backup.OnlyClasses})
			asked.KeepClass = true
		}
		if cmd.Flags().Changed("path") {
			return api.BackupRequest{
				Location: args[0], Source: new(api.NewFilePath(*source)), Target: new(api.NewFilePath(args[1])), Settings: asked, Options: o,
			}
		}
		return api.BackupRequest{Location: args[0], Volume: args[1], Settings: asked, Options: o}
	}
	backupJobCommand(cmd, func(ctx context.Context, c *call) (api.BackupJob, error) {
		req := request(c.args)
		if err := tree.LocateSource(ctx, &c.Endpoints, &req, includesJunctions(cmd)); err != nil {
			return api.BackupJob{}, err
		}
		if !ignoresSpace(c) {
			room := tree.Room{Client: &c.Endpoints}
			room.Add(ctx, req)
			if err := room.Check(ctx); err != nil {
				return api.BackupJob{}, err
			}
		}
		return c.RestoreBackup(ctx, req)
	})
	isTree := func(ctx context.Context, c *call) (bool, error) {
		if cmd.Flags().Changed("path") {
			return false, nil
		}
		found, err := c.BackupJunctions(ctx, c.args[0], o.Backup)
		if tree.RestoresDirectory(found, c.args[1]) {
			return false, nil
		}
		return len(found.Junctions) > 0 || namesJunctions(cmd), err
	}
	withJunctions(cmd, alsoInnerBackups, backupTimeout, isTree, func(ctx context.Context, c *call) error { return restoreTree(ctx, c, request(c.args)) })
	return withClusterRestore(cmd, request)
}

func backupPromote() *cobra.Command {
	cmd := &cobra.Command{
		Use: "promote VOLUME", Short: "Make a volume that follows backups writable", Args: cobra.ExactArgs(1),
		Long: "Bring a volume to the newest complete backup and make it writable. It cannot follow backups again.\n\n" +
			"Its lifecycle rules then begin to apply.\n" + graceHelp,
		Example: "  hawser backup promote /standby",
	}
	now := cmd.Flags().Bool("now", false, "stay at the last backup that has arrived in full; works while DEST is unreachable")
	settings := settingsFlags(cmd, "")
	var consent liftConsent
	backupJobCommand(cmd, func(ctx context.Context, c *call) (api.BackupJob, error) {
		j, err := c.PromoteVolume(ctx, api.PromoteRequest{Volume: c.args[0], Now: *now, Confirmed: consent.confirmed, Settings: settings()})
		return j, consent.report(c, err)
	})
	return consent.ask(cmd, func(ctx context.Context, c *call) ([]api.Exposure, error) { return c.PreviewPromote(ctx, c.args[0]) })
}

func backupVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify DEST", Short: "Read backups and verify their checksums", Args: cobra.ExactArgs(1),
		Long:    "Read backups and verify their checksums. Incomplete backups are counted, but do not make the command fail.",
		Example: "  hawser backup verify s3://vault/main",
	}
	var o backup.Options
	cmd.Flags().Uint64Var(&o.Backup, "backup", 0, "`number` of the backup; the volumes in junctions have all of theirs verified (default: all)")
	backupKeyFlag(cmd, &o, insistOnKey)
	backupRateFlag(cmd, &o, yieldingRate)
	backupJobCommand(cmd, func(ctx context.Context, c *call) (api.BackupJob, error) {
		return c.VerifyBackups(ctx, api.BackupRequest{Location: c.args[0], Options: o})
	})
	return withInnerBackups(cmd, func(ctx context.Context, c *call) error { return maintainTree(ctx, c, o, c.VerifyBackups) })
}

func backupPrune() *cobra.Command {
	cmd := &cobra.Command{
		Use: "prune DEST", Short: "Delete old backups permanently", Args: cobra.ExactArgs(1),
		Long:    "Delete the backups that no --keep flag selects, and the data that only they need. The newest always stays,\nand so does the newest complete one. An unfinished backup goes if its job was cancelled.",
		Example: "  hawser backup prune s3://vault/main --keep 10 --keep-within 30d --dry-run",
	}
	var o backup.Options
	periods := retentionFlags(cmd, &o)
	backupRateFlag(cmd, &o, fixedRate)
	dryRun := cmd.Flags().Bool("dry-run", false, "only list the backups that would be deleted")
	prune := backupJobCommand(cmd, func(ctx context.Context, c *call) (api.BackupJob, error) {
		return c.PruneBackups(ctx, api.BackupRequest{Location: c.args[0], Options: o})
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*dryRun {
			return prune(cmd, args)
		}
		return callServer(cmd, args, backupTimeout, func(ctx context.Context, c *call) error {
			numbers, err := c.ExpiredBackups(ctx, args[0], o.Retention)
			if err == nil {
				_, err = c.ListBackups(ctx, args[0], 1) // reports a wrong location
			}
			if err != nil {
				return err
			}
			return printResult(cmd, numbers, func(w io.Writer) { writeExpired(w, numbers) })
		})
	}
	withInnerBackups(cmd, func(ctx context.Context, c *call) error {
		if !*dryRun {
			return maintainTree(ctx, c, o, c.PruneBackups)
		}
		return c.reportDestinations(ctx, func(ctx context.Context, location string) ([]uint64, error) {
			return c.ExpiredBackups(ctx, location, o.Retention)
		}, writeExpired)
	})
	run := requireConsent(cmd, func(ctx context.Context, c *call) []string {
		if *dryRun {
			return nil
		}
		return pruneLosses(ctx, c, o.Retention)
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Periods = periods().Apply(period.Counts{})
		if o.Retention == (backup.Retention{}) {
			return errors.New("say which backups to keep: set one of the --keep flags above 0")
		}
		return run(cmd, args)
	}
	return cmd
}

// pruneLosses describes what pruning the destination in the first argument deletes.
func pruneLosses(ctx context.Context, c *call, keep backup.Retention) (losses []string) {
	switch numbers, err := c.ExpiredBackups(ctx, c.args[0], keep); {
	case err != nil:
		losses = append(losses, fmt.Sprint("cannot tell which backups would be deleted: ", err))
	case len(numbers) > 0:
		losses = append(losses, fmt.Sprintf("backups to delete permanently from %s: %d, numbered from %d to %d", c.args[0], len(numbers), slices.Min(numbers), slices.Max(numbers)))
	}
	if isTree, _ := hasInnerBackups(ctx, c); isTree && includesJunctions(c.cmd) { // the command itself reports an error
		losses = append(losses, "the old backups of the volumes in junctions are deleted permanently; --dry-run lists them")
	}
	return losses
}

func writeExpired(w io.Writer, numbers []uint64) {
	fmt.Fprintf(w, "backups to delete: %d %v\n", len(numbers), numbers)
}

func backupList() *cobra.Command {
	cmd := &cobra.Command{Use: "list DEST", Short: "List finished backups", Args: cobra.ExactArgs(1), Example: "  hawser backup list s3://vault/main"}
	limit := cmd.Flags().Int("limit", 100, "list this `number` of the newest backups")
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.BackupList, error) {
		return listBackups(ctx, c, c.args[0], *limit)
	}, writeBackups)
	return withInnerBackups(cmd, func(ctx context.Context, c *call) error {
		return c.reportDestinations(ctx, func(ctx context.Context, location string) (api.BackupList, error) {
			return listBackups(ctx, c, location, *limit)
		}, writeBackups)
	})
}

// listBackups adds the need of a whole cluster to the list, if it can. A disaster must not keep it from listing.
func listBackups(ctx context.Context, c *call, location string, limit int) (api.BackupList, error) {
	list, err := c.ListBackups(ctx, location, limit)
	if err != nil || !slices.ContainsFunc(list.Backups, func(b backup.Backup) bool { return b.Volume == backup.WholeCluster }) {
		return list, err
	}
	if list.Need, err = tree.ClusterNeed(ctx, &c.Endpoints, location); err != nil {
		fmt.Fprintln(c.errOut, "notice: the space that a restore needs is unknown:", quoteUnprintable(err.Error()))
	}
	return list, nil
}

// backupNeed describes the space that a volume's backup needs in its saved classes.
func backupNeed(b *backup.Backup) string {
	if b.Contents == nil {
		return "-"
	}
	var need backup.Need
	need.Add(&b.Summary)
	if need.Remotes == 0 {
		return humanize.IBytes(need.Disks)
	}
	return fmt.Sprintf("%s + %s cold", humanize.IBytes(need.Disks), humanize.IBytes(need.Remotes))
}

func writeNeed(w io.Writer, need *backup.Need) {
	fmt.Fprintf(w, "a restore of the newest backups needs %s on disks", humanize.IBytes(need.Disks))
	if need.Remotes > 0 {
		fmt.Fprintf(w, " and %s in remotes, or %s on disks without --take-over",
			humanize.IBytes(need.Remotes), humanize.IBytes(need.DisksOnly))
	}
	fmt.Fprintln(w)
}

func writeBackups(w io.Writer, list api.BackupList) {
	t := newTable(w)
	fmt.Fprintln(t, "BACKUP\tTAKEN\tVOLUME\tKIND\tFILES\tDATA\tSENT\tNEEDS")
	for _, b := range list.Backups {
		if b.Error != "" {
			fmt.Fprintf(t, "%d\t%s\n", b.Number, b.Error)
			continue
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n", b.Number, b.Time.Format(time.RFC3339), quoteUnprintable(b.Volume), listing.BackupKind(&b),
			b.Files, humanize.IBytes(b.Bytes), humanize.IBytes(b.Sent), backupNeed(&b))
	}
	t.flush()
	for _, b := range list.Backups {
		if b.Gaps != nil {
			fmt.Fprintf(w, "backup %d is incomplete: %s\n", b.Number, quoteUnprintable(b.Gaps.String()))
		}
	}
	if list.Need != nil {
		writeNeed(w, list.Need)
	}
	if list.Key != "" {
		fmt.Fprintf(w, "encrypted with key %s\n", list.Key)
	}
	if list.Total > len(list.Backups) {
		fmt.Fprintf(w, "showing %d of %d backups; raise --limit for more\n", len(list.Backups), list.Total)
	}
}

func backupStatus() *cobra.Command {
	return report(&cobra.Command{
		Use: "status [VOLUME]", Short: "Show jobs with their schedule, progress and lag", Args: cobra.MaximumNArgs(1),
		Example: "  hawser backup status",
	}, shortTimeout, func(ctx context.Context, c *call) ([]api.BackupJob, error) {
		return c.BackupJobs(ctx, c.optionalArg(0))
	}, asListing(listing.Backups))
}

func backupCancel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel DEST", Short: "Stop the schedule and the jobs of DEST", Args: cobra.ExactArgs(1),
		Long: "Stop the schedule and the jobs of DEST. The backups stay, and `backup create` resumes.\n" +
			"To stop only the restores of files and trees, and keep the schedule, pass --job extract.\n" +
			"If DEST is that of one volume within the backups of a cluster or a tree, those leave the volume out from now on.",
		Example: "  hawser backup cancel s3://vault/main --job verify\n  hawser backup cancel s3://vault/main --forget",
	}
	var req api.CancelBackupRequest
	cmd.Flags().StringVar(&req.Type, "job", "", "stop only this `type` of job: backup, verify, prune or extract (restore --path)")
	cmd.Flags().BoolVar(&req.Forget, "forget", false, "also delete the snapshots kept for DEST and an unfinished backup there; the next backup there then needs --full")
	junctions := junctionsFlag(cmd, alsoInnerBackups)
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.BackupJob, error) {
		req.Location = c.args[0]
		if *junctions {
			jobs, err := tree.CancelBackups(cmd.Context(), &c.Endpoints, req)
			noteLostSeals(ctx, c, jobs)
			return jobs, err
		}
		jobs, err := c.CancelBackup(ctx, req)
		noteLostSeals(ctx, c, jobs)
		return jobs, err
	}, func(w io.Writer, jobs []api.BackupJob) {
		for _, j := range jobs {
			if j.State == backup.Excluded {
				fmt.Fprintln(w, listing.BackupJob(j))
				continue
			}
			fmt.Fprintf(w, "stopped the %s job for %s\n", j.Type, cmp.Or(quoteUnprintable(j.Target), j.Location))
			if j.Staging != "" {
				fmt.Fprintf(w, "its partial copy is in %s: repeat the restore to resume it, or remove that directory\n", quoteUnprintable(j.Staging))
			}
		}
	})
}
