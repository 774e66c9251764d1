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

func volumeDelete() *cobra.Command {
	var now, yes bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a volume; it can be restored until it is purged", Args: cobra.ExactArgs(1),
		Long: "The volume is unexported immediately, and clients that use it get \"stale file handle\". Other\n" +
			"volumes are unaffected. Until volumes.keep_deleted has passed, `hawser volume undelete` restores it.\n\n" +
			"--now purges the data immediately and permanently, even if the volume is already deleted. The\n" +
			"command asks for confirmation unless you pass --yes.",
	}
	cmd.Flags().BoolVar(&now, "now", false, "purge the data immediately; this cannot be undone")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		if !yes {
			if err := describeLoss(ctx, c.Client, c.out, c.args[0], now); err != nil {
				return err
			}
			if err := confirm(cmd.Context(), c.out, cmd.InOrStdin(), "the volume", c.args[0]); err != nil {
				return err
			}
		}
		// The prompt does not count against the timeout.
		return c.bounded(func(ctx context.Context) error {
			v, err := c.DeleteVolume(ctx, api.VolumeRequest{Volume: c.args[0], Now: now})
			c.setResult(v, err)
			if v.Until == nil {
				return c.announce(err, "Volume %s is permanently deleted. Its space is reclaimed in the background.", v.Name)
			}
			return c.announce(err, "Volume %s is deleted. Until %s, `hawser volume undelete %d` restores it.", v.Name, v.Until.Format(time.RFC3339), v.ID)
		})
	})
}

// describeLoss describes the volume that is about to be deleted or purged.
func describeLoss(ctx context.Context, c *api.Client, w io.Writer, name string, now bool) error {
	var missing error
	all, err := c.Volumes(allowPartial(ctx, &missing))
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
	switch found := some("live") || now && some("deleted"); {
	case !found && missing != nil:
		return fmt.Errorf("%w\npass --yes to delete a volume without seeing what it holds", missing)
	case !found:
		return fmt.Errorf("there is no volume %q: `hawser volume list` lists them", name)
	case now:
		fmt.Fprintln(w, "--now deletes them permanently.")
	}
	return nil
}

func volumeUndelete() *cobra.Command {
	cmd := &cobra.Command{
		Use: "undelete NAME", Short: "Restore a deleted volume", Args: cobra.ExactArgs(1),
		Long: "If several deleted volumes have the same name, pass the ID from `hawser volume list` as NAME.",
	}
	as := cmd.Flags().String("as", "", "restore the volume under this name")
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		v, err := c.UndeleteVolume(ctx, api.VolumeRequest{Volume: c.args[0], As: volumeName(*as)})
		c.setResult(v, err)
		return c.announce(err, "Volume %s is restored.", v.Name)
	})
}
