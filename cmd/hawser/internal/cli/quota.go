package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

func quotaCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota", Short: "Limit the space and files of volumes, directories, users and groups",
		Example: "  hawser quota set /main/projects --size 10GiB\n  hawser quota list",
	}
	cmd.AddCommand(quotaSet(), quotaGet(), quotaList(), quotaRemove())
	return cmd
}

func quotaSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set PATH", Short: "Create a quota or change its limits", Args: cobra.ExactArgs(1),
		Long: "Limit the directory tree at PATH, which starts with the volume name. Writes beyond a hard limit\n" +
			"fail with EDQUOT; a soft limit warns. Limits that you omit stay, and `none` removes one.\n" +
			"A quota without limits only tracks usage.\n\n" +
			"--each-child gives each new subdirectory a quota of its own. With --existing, the present subdirectories\n" +
			"get it too, except those that have a quota.\n\n" +
			"--each-user and --each-group limit every id except 0. A quota set with --user or --group replaces all\n" +
			"limits of that default, so one without limits exempts its owner. With --grace, a user or group that\n" +
			"has exceeded a soft limit for that long gets EDQUOT until its usage is within the limit again.\n\n" +
			"The size includes reserved bytes, extended attributes, 256 bytes for each name of a file beyond the eighth,\n" +
			"and a symbolic link's target beyond 256 bytes. Every inode counts as one file.\n\n" +
			"Existing files are counted online. That continues in the background if you interrupt the command.",
		Example: "  hawser quota set /main/projects --size 10GiB --soft-size 8GiB --files 100000\n" +
			"  hawser quota set /main/home --each-child --existing --size 50GiB\n" +
			"  hawser quota set /main --user 1001 --user 1002 --size 1TiB\n" +
			"  hawser quota set /main --each-user --size 100GiB --soft-size 80GiB --grace 7d",
	}
	req, flags := quotaSelector(cmd), cmd.Flags()
	flags.Var(optional(&req.Size, "size", parse.SizeLimit), "size", "hard limit on data, before replication")
	flags.Var(optional(&req.Files, "count", parse.CountLimit), "files", "hard limit on files and directories")
	flags.Var(optional(&req.SoftSize, "size", parse.SizeLimit), "soft-size", "warn above this size")
	flags.Var(optional(&req.SoftFiles, "count", parse.CountLimit), "soft-files", "warn above this number of files")
	flags.Var(optional(&req.Grace, "duration", parse.DurationLimit), "grace", "with --each-user or --each-group: enforce the soft limits of all users or groups after this time")
	noWait := flags.Bool("no-wait", false, "do not wait for existing files to be counted")
	existing := flags.Bool("existing", false, "with --each-child: also give the quota to the existing subdirectories that have none")
	return report(cmd, shortTimeout, func(_ context.Context, c *call) (perQuota[api.Quota], error) {
		if *existing && !req.eachChild {
			return nil, usageError(cmd, errors.New("--existing needs --each-child"))
		}
		list, err := c.eachQuota(req, c.SetQuota)
		switch {
		case err != nil:
		case *existing:
			err = coverChildren(c, list[0])
		case req.eachChild:
			noteLeftOut(c, list[0])
		}
		if err != nil || *noWait {
			return list, err
		}
		for i, r := range req.at(c.args[0]) {
			err := awaitCount(c, r, &list[i])
			if err == nil && *existing {
				err = awaitChildren(c)
			}
			if err != nil {
				return nil, fmt.Errorf("the quota is set, and counting continues in the background (see `hawser quota get`): %w", err)
			}
		}
		return list, nil
	}, writeSelectedQuotas)
}

// awaitCount updates q until the existing files are counted.
func awaitCount(c *call, req api.QuotaRequest, q *api.Quota) error {
	show := func() {
		fmt.Fprintf(c.errOut, "counting: %d files, %s so far\n", q.UsedFiles, humanize.IBytes(q.UsedBytes))
	}
	refresh := func(ctx context.Context) (err error) {
		*q, err = c.Quota(ctx, req)
		return err
	}
	return c.await(func() bool { return q.Counting }, show, refresh)
}

func quotaGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get PATH", Short: "Show a quota and its usage", Args: cobra.ExactArgs(1),
		Example: "  hawser quota get /main/projects\n  hawser quota get /main --group 100",
	}
	req := quotaSelector(cmd)
	return report(cmd, shortTimeout, func(_ context.Context, c *call) (perQuota[api.Quota], error) {
		return c.eachQuota(req, c.Quota)
	}, writeSelectedQuotas)
}

func quotaList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PATH]", Short: "List all quotas, or those at and below a path", Args: cobra.MaximumNArgs(1),
		Example: "  hawser quota list /main/home",
	}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Quota, error) { return c.Quotas(ctx, c.optionalArg(0)) }, writeQuotas)
}

func quotaRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove PATH", Short: "Remove a quota; its files and nested quotas stay", Args: cobra.ExactArgs(1),
		Example: "  hawser quota remove /main/projects\n  hawser quota remove /main --user 1001",
	}
	req := quotaSelector(cmd)
	return report(cmd, shortTimeout, func(_ context.Context, c *call) (perQuota[api.QuotaRequest], error) {
		return c.eachQuota(req, func(ctx context.Context, r api.QuotaRequest) (api.QuotaRequest, error) {
			return r, c.RemoveQuota(ctx, r)
		})
	}, func(w io.Writer, removed perQuota[api.QuotaRequest]) {
		for _, r := range removed {
			fmt.Fprintf(w, "removed the %s quota of %s\n", listing.QuotaName(r.Kind, r.ID), bytename.Path(r.Exact()))
		}
	})
}

func writeSelectedQuotas(w io.Writer, list perQuota[api.Quota]) { writeQuotas(w, list) }

var writeQuotas = asListing(listing.Quotas)
