package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func remoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remote", Short: "Connect the cluster to S3 buckets",
		Long: "A remote is an S3 bucket, or a prefix in one, with its endpoint and credentials. Imports, the cold\ntier and backups use remotes.\n\n" +
			"Hawser contacts only that endpoint, or the bucket's subdomain of it, and a proxy or token service that you\n" +
			"name. A node never falls back to other credentials. Pruned backups stay in a versioned bucket until it expires\n" +
			"old versions. The cold tier deletes an object when no file or snapshot uses any of it.",
		Example: "  hawser remote list\n  hawser remote check lake",
	}
	cmd.AddCommand(remoteAdd(), remoteSet(), remoteList(), remoteCheck(), remoteRemove())
	return cmd
}

func remoteAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME s3://BUCKET[/PREFIX]", Short: "Add a remote", Args: cobra.ExactArgs(2),
		Long:    "List the bucket once, then store the remote and its credentials on every node.",
		Example: "  hawser remote add lake s3://datasets --endpoint https://s3.example.com --credentials-file keys",
	}
	flags := addRemoteFlags(cmd)
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (r api.Remote, _ error) {
		req, err := flags.request(c.args[0])
		if err != nil {
			return r, err
		}
		if req.Endpoint == nil || !req.HasCredentials() {
			return r, errors.New("give --endpoint, and one of --credentials-file, --credentials-env, --node-credentials-file, --identity-file and --anonymous")
		}
		req.URL = c.args[1]
		if _, _, err := remotes.ParseURL(req.URL); err != nil { // a password in it must not reach the audit log
			return r, err
		}
		return c.AddRemote(ctx, req)
	}, writeRemote("added"))
}

func remoteSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Rotate a remote's credentials or change its settings", Args: cobra.ExactArgs(1),
		Long:    "Change the given settings and keep the others. Reads and running jobs use them from their next\nrequest on. A new endpoint must serve the same objects.",
		Example: "  hawser remote set lake --credentials-file new-keys\n  hawser remote set lake --rate 50MiB",
	}
	flags := addRemoteFlags(cmd)
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (r api.Remote, _ error) {
		req, err := flags.request(c.args[0])
		if err != nil {
			return r, err
		}
		if req == (api.RemoteRequest{Name: req.Name, NoCheck: req.NoCheck}) {
			return r, errors.New("nothing to change: see `hawser remote set --help`")
		}
		return c.SetRemote(ctx, req)
	}, writeRemote("changed"))
}

func remoteRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a remote that no data or job uses", Args: cobra.ExactArgs(1),
		Long:    "Delete the cold data that purged volumes still have in the remote, and remove it. All other objects stay.",
		Example: "  hawser remote remove lake",
	}
	noCheck := cmd.Flags().Bool("no-check", false, "do not look for the objects of purged volumes; works while the remote is unreachable")
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (api.Remote, error) {
		return c.RemoveRemote(ctx, api.RemoteRequest{Name: c.args[0], NoCheck: *noCheck})
	}, writeRemote("removed"))
}

// writeRemote returns a function that tells what happened to a remote.
func writeRemote(verb string) func(io.Writer, api.Remote) {
	return func(w io.Writer, r api.Remote) {
		fmt.Fprintf(w, "%s remote %s: %s at %s\n", verb, r.Name, quoteUnprintable(r.URL), r.Endpoint)
		if r.Key != "" && verb != "removed" {
			fmt.Fprintf(w, "new cold data and new backup destinations there are encrypted with key %s\n", r.Key)
		}
		writeEach(w, "notice:", r.Notices)
	}
}

func remoteList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the remotes", Args: cobra.NoArgs, Example: "  hawser remote list"}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) ([]api.Remote, error) { return c.Remotes(ctx) }, asListing(listing.Remotes))
}

func remoteCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check NAME", Short: "Test that this node can list and read a remote", Args: cobra.ExactArgs(1),
		Example: "  hawser remote check lake\n  hawser remote check archive --write",
	}
	write := cmd.Flags().Bool("write", false, "also put and delete a small object")
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		r, err := c.CheckRemote(ctx, api.RemoteCheckRequest{Name: c.args[0], Write: *write})
		if err != nil {
			return err
		}
		err = printResult(cmd, r, func(w io.Writer) {
			t := newTable(w)
			for _, step := range r.Steps {
				fmt.Fprintf(t, "%s\t%.0f ms\t%s\n", step.Op, step.Seconds*1000, cmp.Or(step.Error, "ok"))
			}
			t.flush()
			writeEach(w, "notice:", r.Notices)
		})
		if !r.OK {
			return fmt.Errorf("remote %s failed the check", r.Name)
		}
		return err
	}))
}
