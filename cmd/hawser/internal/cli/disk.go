package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (s *shared) disk() *cobra.Command {
	cmd := &cobra.Command{Use: "disk", Short: "List, add, replace, drain and remove disks"}
	client := s.admin(cmd)
	one := cobra.ExactArgs(1)
	drain := func(use, short, done string, undo bool) *cobra.Command {
		return adminVerb(use, short, "", one, client, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			id, err := storeNumber(args[0])
			if err == nil {
				err = c.DrainDisk(ctx, api.DiskRequest{Store: id, Undo: undo})
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(w, done, id)
			return nil
		})
	}
	var force bool
	remove := adminVerb("remove STORE", "Permanently remove a disk from the cluster", "The command refuses if data or a replica would be lost; --force overrides that and reports the loss.", one, client,
		func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			id, err := storeNumber(args[0])
			if err != nil {
				return err
			}
			lost, err := c.RemoveDisk(ctx, api.DiskRequest{Store: id, Force: force})
			if err != nil {
				return err
			}
			writeLost(w, lost)
			writeRemoved(w, id, lost)
			return nil
		})
	remove.Flags().BoolVar(&force, "force", false, "remove the disk even if data is lost")
	cmd.AddCommand(
		listCommand(s, "List the disks, with the STORE number that identifies each", client, func(c member.Status) []member.StoreStatus { return c.Stores }, storeRows),
		adminVerb("add DIR", "Add a disk to this node without a restart",
			"Add DIR to node.disks, then run this command on that node. The server rereads its configuration and\n"+
				"opens the store in DIR, or creates one. Use it also for a disk that was mounted after the node\n"+
				"started.", one, client,
			func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
				return addDisk(ctx, c, w, args[0], 0)
			}),
		s.replaceDisk(client),
		drain("drain STORE", "Move all data off a disk", "Store %d is draining. `hawser repair status` shows the progress.\n", false),
		drain("undrain STORE", "Allow data on a drained disk again", "Store %d accepts data again.\n", true),
		remove,
	)
	return cmd
}

func storeNumber(arg string) (cluster.StoreID, error) {
	id, err := strconv.ParseUint(arg, 10, 32)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("invalid store ID %q: use a number from `hawser disk list`", arg)
	}
	return cluster.StoreID(id), nil
}

// addDisk adds a directory to the node as a disk, and prints the result.
func addDisk(ctx context.Context, c *api.Client, w io.Writer, folder string, replaces cluster.StoreID) error {
	folder, err := filepath.Abs(folder)
	if err != nil {
		return err
	}
	d, err := c.AddDisk(ctx, api.FolderRequest{Folder: folder, Replaces: replaces})
	switch {
	case err != nil:
		return err
	case d.Before:
		fmt.Fprintf(w, "%s is in use as store %d.\n", d.Folder, d.Store)
	default:
		fmt.Fprintf(w, "%s is store %d. It accepts new data; run `hawser rebalance` to move existing data to it.\n", d.Folder, d.Store)
	}
	return nil
}

// replaceDisk returns the subcommand that replaces one disk with another.
func (s *shared) replaceDisk(client func() (*api.Client, error)) *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use: "replace STORE DIR", Short: "Replace a disk with a new disk of this node", Args: cobra.ExactArgs(2),
		Long: "Add DIR, drain STORE, and remove STORE when it is empty. A failed store is removed immediately. If\n" +
			"you interrupt the command, the drain continues; run it again to finish.\n\n" +
			"DIR may be the path of the old disk. A node never creates a store automatically in a path that has\n" +
			"held one, because an unmounted disk looks like an empty one: check that the new disk is mounted\n" +
			"first.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := storeNumber(args[0])
			if err != nil {
				return err
			}
			c, err := client()
			if err != nil {
				return err
			}
			return replaceDisk(cmd.Context(), c, cmd.OutOrStdout(), id, args[1], every)
		},
	}
	cmd.Flags().DurationVar(&every, "every", 2*time.Second, "interval between progress checks")
	return cmd
}

func replaceDisk(ctx context.Context, c *api.Client, w io.Writer, id cluster.StoreID, folder string, every time.Duration) error {
	req := api.DiskRequest{Store: id}
	if _, err := c.DiskNeeded(ctx, req); err != nil {
		return err // change nothing if the store id is wrong
	}
	if err := addDisk(ctx, c, w, folder, id); err != nil {
		return err
	}
	if err := c.DrainDisk(ctx, req); err != nil {
		return err
	}
	for said := ""; ; {
		needed, err := c.DiskNeeded(ctx, req)
		if err != nil {
			return err
		}
		if len(needed.Reasons) == 0 {
			break
		}
		if now := strings.Join(needed.Reasons, "; "); now != said {
			fmt.Fprintf(w, "Store %d is draining: %s.\n", id, now)
			said = now
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return fmt.Errorf("store %d is still draining; rerun this command to finish, or cancel with `hawser disk undrain %d`: %w", id, id, ctx.Err())
		}
	}
	removed, err := c.RemoveDisk(ctx, req)
	if err == nil {
		writeRemoved(w, id, removed)
	}
	return err
}

// writeRemoved says what is left to do after a store's removal. It names a directory to erase
// only if the store was open there: the path of a missing store may hold its successor.
func writeRemoved(w io.Writer, id cluster.StoreID, removed api.Consequences) {
	if removed.Path == "" {
		fmt.Fprintf(w, "Store %d is removed. Leave every directory that `hawser disk list` shows as it is.\n", id)
		return
	}
	fmt.Fprintf(w, "Store %d is removed. On node %s, take %s out of node.disks and restart the server. You can then erase that directory.\n",
		id, removed.Node, removed.Path)
}
