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
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
)

func (s *shared) disk() *cobra.Command {
	cmd := &cobra.Command{Use: "disk", Short: "Add, replace, drain and remove disks; they go by the number of their store in `hawser status`"}
	client := s.admin(cmd)
	one := cobra.ExactArgs(1)
	drain := func(use, short, done string, undo bool) *cobra.Command {
		return adminVerb(use, short, "", one, client, func(ctx context.Context, c *admin.Client, w io.Writer, args []string) error {
			id, err := storeNumber(args[0])
			if err == nil {
				err = c.DrainDisk(ctx, admin.DiskRequest{Store: id, Undo: undo})
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(w, done, id)
			return nil
		})
	}
	var force bool
	remove := adminVerb("remove STORE", "Take a disk out of the cluster, for good", "It is refused while data would be lost, or have a copy less, by it; --force accepts that, and says what it was.", one, client,
		func(ctx context.Context, c *admin.Client, w io.Writer, args []string) error {
			id, err := storeNumber(args[0])
			if err != nil {
				return err
			}
			lost, err := c.RemoveDisk(ctx, admin.DiskRequest{Store: id, Force: force})
			if err != nil {
				return err
			}
			writeLost(w, lost)
			fmt.Fprintf(w, "Store %d is removed. Take its folder out of node.disks; the disk must be emptied before it is used again.\n", id)
			return nil
		})
	remove.Flags().BoolVar(&force, "force", false, "remove it, whatever is lost by it")
	cmd.AddCommand(
		adminVerb("add FOLDER", "Use a disk of this node that was added to node.disks, without a restart",
			"Run it on the node, whose server reads its configuration file again for it. The folder becomes a store of its\n"+
				"own, or is the store that it was before. Use it also for a disk that was mounted after the node started.", one, client,
			func(ctx context.Context, c *admin.Client, w io.Writer, args []string) error {
				return addDisk(ctx, c, w, args[0], 0)
			}),
		s.replaceDisk(client),
		drain("drain STORE", "Empty a disk: its data goes to others", "Store %d is being emptied. `hawser repair status` shows how far that is.\n", false),
		drain("undrain STORE", "End a disk's draining", "Store %d may have data again.\n", true),
		remove,
	)
	return cmd
}

func storeNumber(arg string) (cluster.StoreID, error) {
	id, err := strconv.ParseUint(arg, 10, 32)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%q is no store's number: `hawser status` lists them", arg)
	}
	return cluster.StoreID(id), nil
}

// addDisk makes the node use a folder, and says so.
func addDisk(ctx context.Context, c *admin.Client, w io.Writer, folder string, replaces cluster.StoreID) error {
	folder, err := filepath.Abs(folder)
	if err != nil {
		return err
	}
	d, err := c.AddDisk(ctx, admin.FolderRequest{Folder: folder, Replaces: replaces})
	switch {
	case err != nil:
		return err
	case d.Before:
		fmt.Fprintf(w, "%s is in use as store %d.\n", d.Folder, d.Store)
	default:
		fmt.Fprintf(w, "%s is store %d. New data goes there; `hawser rebalance` gives it its share of what is there.\n", d.Folder, d.Store)
	}
	return nil
}

// replaceDisk is the verb that puts one disk in the place of another.
func (s *shared) replaceDisk(client func() (*admin.Client, error)) *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use: "replace STORE FOLDER", Short: "Put a new disk of this node in the place of another one", Args: cobra.ExactArgs(2),
		Long: "The folder is added as by `hawser disk add`, the store is emptied as by `hawser disk drain`, and removed when\n" +
			"nothing is left there; one that has failed is removed at once. It says how far it is. Interrupted, the store\n" +
			"goes on being emptied; the same command again waits for the rest.\n\n" +
			"FOLDER may be the path of the old disk. A node never creates a store by itself in a path that has held one,\n" +
			"because an unmounted disk looks like an empty one: check that the new disk is mounted first.",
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
	cmd.Flags().DurationVar(&every, "every", 2*time.Second, "how often it is looked what is left")
	return cmd
}

func replaceDisk(ctx context.Context, c *admin.Client, w io.Writer, id cluster.StoreID, folder string, every time.Duration) error {
	req := admin.DiskRequest{Store: id}
	if _, err := c.DiskNeeded(ctx, req); err != nil {
		return err // nothing is begun for a number that is wrong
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
			fmt.Fprintf(w, "Store %d is being emptied: %s.\n", id, now)
			said = now
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return fmt.Errorf("store %d goes on being emptied (`hawser disk undrain %d` ends that); the same command again waits for it: %w", id, id, ctx.Err())
		}
	}
	if _, err := c.RemoveDisk(ctx, req); err != nil {
		return err
	}
	fmt.Fprintf(w, "Store %d is removed. If it had another path, remove that from node.disks. Erase the old disk before you reuse it.\n", id)
	return nil
}
