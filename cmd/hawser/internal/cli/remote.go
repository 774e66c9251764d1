package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
)

func (s *shared) remote() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remote", Short: "Connect the cluster to S3 buckets",
		Long:    "A remote is an S3 bucket, or a prefix in one, with its endpoint and credentials. Imports, the cold\ntier and backups use remotes.",
		Example: "  hawser remote list\n  hawser remote check lake",
	}
	cmd.AddCommand(s.remoteAdd(), s.remoteSet(), s.remoteList(), s.remoteCheck(), s.remoteRemove())
	return cmd
}

func (s *shared) remoteAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME s3://BUCKET[/PREFIX]", Short: "Add a remote", Args: cobra.ExactArgs(2),
		Long:    "List the bucket once, then store the remote and its credentials on every node.",
		Example: "  hawser remote add lake s3://datasets --endpoint https://s3.example.com --credentials-file keys",
	}
	flags := addRemoteFlags(cmd)
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		req, err := flags.request(args[0])
		if err != nil {
			return err
		}
		if req.Endpoint == nil || req.Keys == nil {
			return errors.New("give --endpoint, and one of --credentials-file, --credentials-env and --anonymous")
		}
		req.URL = args[1]
		if _, _, err := remotes.ParseURL(req.URL); err != nil { // a password in it must not reach the audit log
			return err
		}
		r, err := c.AddRemote(ctx, req)
		if err != nil {
			return err
		}
		return s.printRemote(w, "added", r)
	})
}

func (s *shared) remoteSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Rotate a remote's credentials or change its settings", Args: cobra.ExactArgs(1),
		Long:    "Change the given settings and keep the others. Reads and running jobs use them from their next\nrequest on. A new endpoint must serve the same objects.",
		Example: "  hawser remote set lake --credentials-file new-keys\n  hawser remote set lake --rate 50MiB",
	}
	flags := addRemoteFlags(cmd)
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		req, err := flags.request(args[0])
		if err != nil {
			return err
		}
		if req == (api.RemoteRequest{Name: req.Name, NoCheck: req.NoCheck}) {
			return errors.New("nothing to change: see `hawser remote set --help`")
		}
		r, err := c.SetRemote(ctx, req)
		if err != nil {
			return err
		}
		return s.printRemote(w, "changed", r)
	})
}

func (s *shared) remoteRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a remote that no data or job uses", Args: cobra.ExactArgs(1),
		Long:    "Delete the cold data that purged volumes still have in the remote, and remove it. All other objects stay.",
		Example: "  hawser remote remove lake",
	}
	noCheck := cmd.Flags().Bool("no-check", false, "do not look for the objects of purged volumes; works while the remote is unreachable")
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		r, err := c.RemoveRemote(ctx, api.RemoteRequest{Name: args[0], NoCheck: *noCheck})
		if err != nil {
			return err
		}
		return s.printRemote(w, "removed", r)
	})
}

func (s *shared) printRemote(w io.Writer, action string, r api.Remote) error {
	return s.print(w, r, func(w io.Writer) {
		fmt.Fprintf(w, "%s remote %s: %s at %s\n", action, r.Name, quoteUnprintable(r.URL), r.Endpoint)
		for _, notice := range r.Notices {
			fmt.Fprintln(w, "notice:", notice)
		}
	})
}

func (s *shared) remoteList() *cobra.Command {
	return s.reportCommand(&cobra.Command{
		Use: "list", Short: "List the remotes", Args: cobra.NoArgs, Example: "  hawser remote list",
	}, func(ctx context.Context, c *api.Client, w io.Writer, _ []string) error {
		list, err := c.Remotes(ctx)
		if err != nil {
			return err
		}
		return s.print(w, list, func(w io.Writer) {
			t := newTable(w)
			fmt.Fprintln(t, "NAME\tLOCATION\tENDPOINT\tJOB RATE\tPROBLEM")
			for _, r := range list {
				rate := "unlimited"
				if r.Rate > 0 {
					rate = humanize.IBytes(r.Rate) + "/s"
				}
				fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", r.Name, quoteUnprintable(r.URL), r.Endpoint, rate, r.Problem)
			}
			t.flush()
		})
	})
}

func (s *shared) remoteCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check NAME", Short: "Test that this node can list and read a remote", Args: cobra.ExactArgs(1),
		Example: "  hawser remote check lake\n  hawser remote check archive --write",
	}
	write := cmd.Flags().Bool("write", false, "also put and delete a small object")
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		r, err := c.CheckRemote(ctx, api.RemoteCheckRequest{Name: args[0], Write: *write})
		if err != nil {
			return err
		}
		err = s.print(w, r, func(w io.Writer) {
			t := newTable(w)
			for _, step := range r.Steps {
				fmt.Fprintf(t, "%s\t%.0f ms\t%s\n", step.Op, step.Seconds*1000, cmp.Or(step.Error, "ok"))
			}
			t.flush()
			for _, notice := range r.Notices {
				fmt.Fprintln(w, "notice:", notice)
			}
		})
		if !r.OK {
			return fmt.Errorf("remote %s failed the check", r.Name)
		}
		return err
	})
}
