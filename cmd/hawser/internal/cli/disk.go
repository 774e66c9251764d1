package cli

import (
	"cmp"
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
	"github.com/hawserfs/hawser/internal/wait"
)

func diskCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "disk", Short: "List, add, replace, drain and remove disks"}
	cmd.AddCommand(
		listCommand("List the disks, with the number that identifies each", func(c member.Status) []member.StoreStatus { return c.Stores }, diskRows),
		diskAdd(), diskReplace(), diskDrain(), diskUndrain(), diskRemove(),
	)
	return withSocket(cmd)
}

// diskRows is storeRows with the hardware of each store.
func diskRows(t io.Writer, stores []member.StoreStatus) {
	fmt.Fprintln(t, storeHeading+"\tDEVICE\tSERIAL")
	for _, x := range stores {
		fmt.Fprintf(t, "%s\t%s\t%s\n", storeRow(x), cmp.Or(x.Device, "-"), cmp.Or(x.Serial, "-"))
	}
}

// storeAction is action for a command whose first argument is a store.
func storeAction(cmd *cobra.Command, timeout time.Duration, run func(context.Context, *call, cluster.StoreID) error) *cobra.Command {
	return action(cmd, timeout, func(ctx context.Context, c *call) error {
		id, err := strconv.ParseUint(c.args[0], 10, 32)
		if err != nil || id == 0 {
			return fmt.Errorf("invalid disk number %q: use a number from `hawser disk list`", c.args[0])
		}
		return run(ctx, c, cluster.StoreID(id))
	})
}

func diskDrain() *cobra.Command {
	cmd := &cobra.Command{Use: "drain DISK", Short: "Move all data off a disk", Args: cobra.ExactArgs(1)}
	return storeAction(cmd, time.Minute, func(ctx context.Context, c *call, id cluster.StoreID) error {
		return c.announce(c.DrainDisk(ctx, api.DiskRequest{Store: id}), "Disk %d is draining. `hawser repair status` shows the progress.", id)
	})
}

func diskUndrain() *cobra.Command {
	cmd := &cobra.Command{Use: "undrain DISK", Short: "Allow data on a drained disk again", Args: cobra.ExactArgs(1)}
	return storeAction(cmd, time.Minute, func(ctx context.Context, c *call, id cluster.StoreID) error {
		return c.announce(c.DrainDisk(ctx, api.DiskRequest{Store: id, Undo: true}), "Disk %d accepts data again.", id)
	})
}

func diskRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove DISK", Short: "Permanently remove a disk from the cluster", Args: cobra.ExactArgs(1),
		Long: "The command refuses if data or a replica would be lost; --force overrides that and reports the loss.\n" +
			"The disk's node then closes it. If that is this node, the command waits until the disk can be unmounted.",
	}
	force := cmd.Flags().Bool("force", false, "remove the disk even if data is lost")
	storeAction(cmd, time.Minute, func(ctx context.Context, c *call, id cluster.StoreID) error {
		lost, err := c.RemoveDisk(ctx, api.DiskRequest{Store: id, Force: *force})
		if err != nil {
			return err
		}
		c.result = lost
		writeEach(c.out, "accepted:", lost.Reasons)
		writeRemoved(c.out, id, lost)
		if len(lost.Reasons) > 0 {
			fmt.Fprintln(c.out, "`hawser check --lost` lists any files that have lost data.")
		}
		return nil
	})
	return askOnTerminal(cmd, func(ctx context.Context, c *call) []string {
		id, err := strconv.ParseUint(c.args[0], 10, 32)
		if !*force || err != nil {
			return nil
		}
		needed, err := c.DiskNeeded(ctx, api.DiskRequest{Store: cluster.StoreID(id)})
		return forcedLosses("disk "+c.args[0], needed, err)
	})
}

func diskAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add DIR", Short: "Add a disk to this node without a restart", Args: cobra.ExactArgs(1),
		Long: "Add DIR to node.disks, unless a pattern matches it, then run this command on that node. The server\n" +
			"rereads its configuration and opens the disk in DIR, or sets up a new one. It refuses to set one up\n" +
			"on the root file system, or below a mount point of /etc/fstab at which nothing is mounted.",
	}
	req := newDiskFlags(cmd)
	return action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		req.Folder = c.args[0]
		return addDisk(ctx, c, *req)
	})
}

// newDiskFlags adds the flags of a command that adds a disk.
func newDiskFlags(cmd *cobra.Command) *api.FolderRequest {
	var req api.FolderRequest
	cmd.Flags().BoolVar(&req.AllowUnmounted, "allow-unmounted", false, "use DIR even if it is on the root file system, or its device is not mounted")
	return &req
}

// addDisk adds a directory to the node as a disk, and prints the result.
func addDisk(ctx context.Context, c *call, req api.FolderRequest) (err error) {
	req.Folder, err = filepath.Abs(req.Folder)
	if err != nil {
		return err
	}
	d, err := c.AddDisk(ctx, req)
	if d.Removed {
		return fmt.Errorf("%s holds disk %d, which was removed and takes no data. It is now open, so that its remaining copies can be read: "+
			"close it with `hawser disk remove %[2]d`", d.Folder, d.Store)
	}
	c.setResult(d, err)
	if d.Before {
		return c.announce(err, "%s is in use as disk %d.", d.Folder, d.Store)
	}
	return c.announce(err, "%s is disk %d. It accepts new data, and gets its share of the existing data.", d.Folder, d.Store)
}

func diskReplace() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replace DISK DIR", Short: "Replace a disk with a new disk of this node", Args: cobra.ExactArgs(2),
		Long: "Add DIR, drain DISK, and remove DISK when it is empty. A failed disk is removed immediately. If\n" +
			"you interrupt the command, the drain continues; run it again to finish.\n\n" +
			"DIR may be the path of an old disk that is missing. Like `hawser disk add`, the command refuses a DIR\n" +
			"on the root file system, unless DISK is open there too and is not the default disk in node.data.",
	}
	added := newDiskFlags(cmd)
	return storeAction(cmd, noTimeout, func(ctx context.Context, c *call, id cluster.StoreID) error {
		added.Folder, added.Replaces = c.args[1], id
		return replaceDisk(ctx, c, *added)
	})
}

// drainCheckInterval is how often replaceDisk asks whether the old disk is empty.
const drainCheckInterval = 2 * time.Second

func replaceDisk(ctx context.Context, c *call, added api.FolderRequest) error {
	id := added.Replaces
	req := api.DiskRequest{Store: id}
	if _, err := c.DiskNeeded(ctx, req); err != nil {
		return err // change nothing if the store id is wrong
	}
	if err := addDisk(ctx, c, added); err != nil {
		return err
	}
	if err := c.DrainDisk(ctx, req); err != nil {
		return err
	}
	for progress := (progressLog{w: c.out}); ; {
		needed, err := c.DiskNeeded(ctx, req)
		if err != nil {
			return err
		}
		if len(needed.Reasons) == 0 {
			break
		}
		progress.show(fmt.Sprintf("Disk %d is draining: %s.", id, strings.Join(needed.Reasons, "; ")))
		if !wait.Sleep(ctx, drainCheckInterval) {
			return fmt.Errorf("disk %d is still draining; rerun this command to finish, or cancel with `hawser disk undrain %d`: %w", id, id, ctx.Err())
		}
	}
	removed, err := c.RemoveDisk(ctx, req)
	if err == nil {
		writeRemoved(c.out, id, removed)
	}
	return err
}

// writeRemoved says what is left to do after a store's removal. It names a directory to erase
// only if the store was open there, since the path of a missing store may hold its successor, and
// only if the removal has found that all its data has other copies.
func writeRemoved(w io.Writer, id cluster.StoreID, removed api.Consequences) {
	if removed.Path == "" {
		keep := "Keep it until `hawser repair status` lists nothing but balancing."
		if len(removed.Reasons) > 0 {
			keep = "Keep it, because it may hold the only copy of some data."
		}
		fmt.Fprintf(w, "Disk %d is removed. %s Before you unmount its path, check that `hawser disk list` shows no other disk there.\n", id, keep)
		return
	}
	disk := cmp.Or(removed.Device, "its device")
	if removed.Serial != "" {
		disk += " (serial number " + removed.Serial + ")"
	}
	fmt.Fprintf(w, "Disk %d is removed, and no longer uses %s. On node %s, take %s out of node.disks and reload, unless a new disk takes its place. "+
		"If a pattern matches the disk, unmount it instead. ", id, disk, removed.Node, removed.Path)
	if len(removed.Reasons) > 0 {
		fmt.Fprintln(w, "Keep that directory: it may hold the only copy of some data, which `hawser disk add` makes readable again.")
		return
	}
	fmt.Fprintln(w, "Once `hawser check --data` passes, you can erase that directory.")
}
