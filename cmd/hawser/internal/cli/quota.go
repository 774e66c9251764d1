package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/wait"
)

const quotaTimeout = 30 * time.Second

func (s *shared) quota() *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota", Short: "Limit the space and files of volumes, directories, users and groups",
		Example: "  hawser quota set /main/projects --size 10GiB\n  hawser quota list",
	}
	cmd.AddCommand(s.quotaSet(), s.quotaGet(), s.quotaList(), s.quotaRemove())
	return cmd
}

func (s *shared) quotaSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set PATH", Short: "Create a quota or change its limits", Args: cobra.ExactArgs(1),
		Long: "Limit the directory tree at PATH, which starts with the volume name. Writes beyond a hard limit\n" +
			"fail with EDQUOT; a soft limit only warns. Limits that you omit stay, and `none` removes one.\n" +
			"A quota without limits only tracks usage.\n\n" +
			"Existing files are counted online. That continues in the background if you interrupt the command.",
		Example: "  hawser quota set /main/projects --size 10GiB --soft-size 8GiB --files 100000\n" +
			"  hawser quota set /main/home --each-child --size 50GiB\n  hawser quota set /main --user 1001 --size 1TiB",
	}
	client, req, flags := s.admin(cmd), quotaSelector(cmd), cmd.Flags()
	flags.Var(limitFlag{&req.Size, "size", parse.SizeLimit}, "size", "hard limit on data, before replication")
	flags.Var(limitFlag{&req.Files, "count", parse.CountLimit}, "files", "hard limit on files and directories")
	flags.Var(limitFlag{&req.SoftSize, "size", parse.SizeLimit}, "soft-size", "warn above this size")
	flags.Var(limitFlag{&req.SoftFiles, "count", parse.CountLimit}, "soft-files", "warn above this number of files")
	noWait := flags.Bool("no-wait", false, "do not wait for existing files to be counted")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := client()
		if err != nil {
			return err
		}
		var q api.Quota
		call := func(do func(context.Context, api.QuotaRequest) (api.Quota, error)) (err error) {
			ctx, cancel := context.WithTimeout(cmd.Context(), quotaTimeout)
			defer cancel()
			q, err = do(ctx, req.at(args[0]))
			return err
		}
		if err := call(c.SetQuota); err != nil {
			return err
		}
		for pause := 50 * time.Millisecond; q.Counting && !*noWait; pause = min(2*pause, time.Second) {
			if pause == time.Second {
				fmt.Fprintf(cmd.ErrOrStderr(), "counting: %d files, %s so far\n", q.UsedFiles, humanize.IBytes(q.UsedBytes))
			}
			wait.Sleep(cmd.Context(), pause) // if it is interrupted, the call fails
			if err := call(c.Quota); err != nil {
				return fmt.Errorf("the quota is set, and counting continues in the background (see `hawser quota get`): %w", err)
			}
		}
		return s.print(cmd.OutOrStdout(), q, func(w io.Writer) { writeQuotas(w, q) })
	}
	return s.outputFlag(cmd)
}

// quotaCommand makes cmd run one admin request about its path, if it has one.
func (s *shared) quotaCommand(cmd *cobra.Command, run func(ctx context.Context, c *api.Client, path string) error) *cobra.Command {
	client := s.admin(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return with(cmd.Context(), quotaTimeout, client, func(ctx context.Context, c *api.Client) error {
			return run(ctx, c, append(args, "")[0])
		})
	}
	return s.outputFlag(cmd)
}

func (s *shared) quotaGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get PATH", Short: "Show a quota and its usage", Args: cobra.ExactArgs(1),
		Example: "  hawser quota get /main/projects\n  hawser quota get /main --group 100",
	}
	req := quotaSelector(cmd)
	return s.quotaCommand(cmd, func(ctx context.Context, c *api.Client, path string) error {
		q, err := c.Quota(ctx, req.at(path))
		if err != nil {
			return err
		}
		return s.print(cmd.OutOrStdout(), q, func(w io.Writer) { writeQuotas(w, q) })
	})
}

func (s *shared) quotaList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PATH]", Short: "List all quotas, or those at and below a path", Args: cobra.MaximumNArgs(1),
		Example: "  hawser quota list /main/home",
	}
	return s.quotaCommand(cmd, func(ctx context.Context, c *api.Client, path string) error {
		list, err := c.Quotas(ctx, path)
		if err != nil {
			return err
		}
		return s.print(cmd.OutOrStdout(), list, func(w io.Writer) { writeQuotas(w, list...) })
	})
}

func (s *shared) quotaRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove PATH", Short: "Remove a quota; its files and nested quotas stay", Args: cobra.ExactArgs(1),
		Example: "  hawser quota remove /main/projects\n  hawser quota remove /main --user 1001",
	}
	req := quotaSelector(cmd)
	return s.quotaCommand(cmd, func(ctx context.Context, c *api.Client, path string) error {
		r := req.at(path)
		if err := c.RemoveQuota(ctx, r); err != nil {
			return err
		}
		return s.print(cmd.OutOrStdout(), r, func(w io.Writer) { fmt.Fprintf(w, "removed the %s quota of %s\n", quotaName(r.Kind, r.ID), path) })
	})
}

func (s *shared) du() *cobra.Command {
	cmd := &cobra.Command{
		Use: "du PATH", Short: "Show the usage of a volume or quota tree without scanning it", Args: cobra.ExactArgs(1),
		Example: "  hawser du /main/projects",
	}
	return s.quotaCommand(cmd, func(ctx context.Context, c *api.Client, path string) error {
		u, err := c.DiskUsage(ctx, path)
		if err != nil {
			return err
		}
		return s.print(cmd.OutOrStdout(), u, func(w io.Writer) {
			fmt.Fprintf(w, "%s: %s, files and directories: %d%s\n", u.Path, humanize.IBytes(u.Bytes), u.Files, countingNote(u.Counting))
		})
	})
}

func countingNote(counting bool) string {
	if counting {
		return " (still counting)"
	}
	return ""
}

func quotaName(kind api.QuotaKind, id uint32) string {
	if kind == api.QuotaUser || kind == api.QuotaGroup {
		return fmt.Sprint(kind, " ", id)
	}
	return string(kind)
}

func writeQuotas(w io.Writer, list ...api.Quota) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no quotas")
		return
	}
	t := newTable(w)
	defer t.flush()
	fmt.Fprintln(t, "PATH\tQUOTA\tSIZE\tSOFT\tHARD\tFILES\tSOFT\tHARD\tSTATE")
	for _, q := range list {
		columns := func(format func(uint64) string, used, soft, hard uint64) {
			for i, n := range []uint64{used, soft, hard} {
				if i == 0 && q.Kind == api.QuotaEachChild || i > 0 && n == 0 {
					fmt.Fprint(t, "-\t")
				} else {
					fmt.Fprint(t, format(n), "\t")
				}
			}
		}
		fmt.Fprintf(t, "%s\t%s\t", quoteUnprintable(q.Path), quotaName(q.Kind, q.ID))
		columns(humanize.IBytes, q.UsedBytes, q.SoftSize, q.Size)
		columns(func(n uint64) string { return fmt.Sprint(n) }, q.UsedFiles, q.SoftFiles, q.Files)
		fmt.Fprintf(t, "%s%s\n", q.State, countingNote(q.Counting))
	}
}
