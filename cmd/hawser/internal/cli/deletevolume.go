package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func deleteVolume(client func() (*api.Client, error)) *cobra.Command {
	var now, yes bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a volume; it can be restored until it is purged", Args: cobra.ExactArgs(1),
		Long: "The volume is unexported immediately, and clients that use it get \"stale file handle\". Other\n" +
			"volumes are unaffected. Until volumes.keep_deleted has passed, `hawser volume undelete` restores it.\n\n" +
			"--now purges the data immediately and permanently, even if the volume is already deleted. The\n" +
			"command asks for confirmation unless you pass --yes.",
		RunE: func(cmd *cobra.Command, args []string) error {
			w := cmd.OutOrStdout()
			// The prompt does not count against the timeout.
			if !yes {
				if err := with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
					return describeLoss(ctx, c, w, args[0], now)
				}); err != nil {
					return err
				}
				if err := confirm(w, cmd.InOrStdin(), "the volume", args[0]); err != nil {
					return err
				}
			}
			return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
				v, err := c.DeleteVolume(ctx, api.VolumeRequest{Volume: args[0], Now: now})
				if err != nil {
					return err
				}
				if v.Until == nil {
					fmt.Fprintf(w, "Volume %s is permanently deleted. Its space is reclaimed in the background.\n", v.Name)
					return nil
				}
				fmt.Fprintf(w, "Volume %s is deleted. Until %s, `hawser volume undelete %d` restores it.\n", v.Name, v.Until.Format(time.RFC3339), v.ID)
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&now, "now", false, "purge the data immediately; this cannot be undone")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// describeLoss describes the volume that is about to be deleted or purged.
func describeLoss(ctx context.Context, c *api.Client, w io.Writer, name string, now bool) error {
	all, err := c.Volumes(ctx)
	if err != nil {
		return err
	}
	some := func(state string) (some bool) {
		for _, v := range all {
			if v.State == state && (v.Name == name || strconv.FormatUint(uint64(v.ID), 10) == name) {
				fmt.Fprintf(w, "Volume %s (%d, %s) has %d files with %s.\n", v.Name, v.ID, v.State, v.Files, humanize.IBytes(v.Bytes))
				some = true
			}
		}
		return some
	}
	switch {
	case !some("live") && !(now && some("deleted")):
		return fmt.Errorf("there is no volume %q: `hawser volume list` lists them", name)
	case now:
		fmt.Fprintln(w, "--now deletes them permanently.")
	}
	return nil
}

func undeleteVolume(client func() (*api.Client, error)) *cobra.Command {
	var as string
	cmd := adminVerb("undelete NAME", "Restore a deleted volume",
		"If several deleted volumes have the same name, pass the ID from `hawser volume list` as NAME.",
		cobra.ExactArgs(1), client, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			v, err := c.UndeleteVolume(ctx, api.VolumeRequest{Volume: args[0], As: volumeName(as)})
			if err != nil {
				return err
			}
			fmt.Fprintf(w, "Volume %s is restored.\n", v.Name)
			return nil
		})
	cmd.Flags().StringVar(&as, "as", "", "restore the volume under this name")
	return cmd
}
