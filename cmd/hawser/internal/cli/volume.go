package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func volumeCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "volume", Short: "Manage volumes, the file systems exported under server:/"}
	// The first argument of every subcommand is a volume.
	cmd.PersistentPreRun = func(_ *cobra.Command, args []string) {
		if len(args) > 0 {
			args[0] = volumeName(args[0])
		}
	}
	cmd.AddCommand(volumeCreate(), volumeList(), volumeShow(), volumeMove(), volumeDelete(), volumeUndelete())
	return withSocket(cmd)
}

func volumeCreate() *cobra.Command {
	cmd := &cobra.Command{Use: "create NAME [KEY=VALUE...]", Short: "Create a volume, with the class settings of `hawser class set`", Args: cobra.MinimumNArgs(1)}
	classOf := newVolumeFlags(cmd)
	pool := cmd.Flags().String("pool", "", "the pool whose nodes replicate and serve the volume (default: the least loaded)")
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (api.Volume, error) {
		class, err := classOf(c.args[1:])
		if err != nil {
			return api.Volume{}, err
		}
		v, err := createVolume(ctx, c.Client, c.args[0], *pool, class)
		if err != nil && v.ID == 0 { // with an ID, this command has created the volume
			if v, err = checkRepeatedVolume(ctx, c.Client, c.args[0], *pool, class, err); err == nil {
				fmt.Fprintf(c.errOut, "Volume %s already exists. Nothing was changed.\n", v.Name)
			}
		}
		c.warn(v.Warning)
		return v, err
	}, writeVolume)
}

func volumeList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List volumes, including deleted ones that can be restored", Args: cobra.NoArgs}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Volume, error) { return c.Volumes(ctx) }, writeVolumes)
}

func volumeShow() *cobra.Command {
	cmd := &cobra.Command{Use: "show NAME", Short: "Show a volume", Args: cobra.ExactArgs(1)}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.Volume, error) {
		var missing error // it matters only if the volume is not found
		all, err := c.Volumes(allowPartial(ctx, &missing))
		for _, v := range all {
			if v.Name == c.args[0] {
				return v, err
			}
		}
		return api.Volume{}, cmp.Or(err, missing, fmt.Errorf("there is no volume %q: `hawser volume list` lists them", c.args[0]))
	}, writeVolume)
}

// volumeName accepts a volume's name with or without slashes, as in /main.
func volumeName(arg string) string { return cmp.Or(strings.Trim(arg, "/"), arg) }

// createVolume creates a volume, and then sets the parts of its class that the first call cannot.
func createVolume(ctx context.Context, c *api.Client, name, pool string, class api.Class) (api.Volume, error) {
	v := api.Volume{Name: name, Pool: pool, Consistency: class.Consistency, Copies: class.Copies}
	if class.MinCopies != nil {
		v.MinCopies = *class.MinCopies
	}
	if class == (api.Class{Consistency: class.Consistency, Copies: class.Copies, MinCopies: class.MinCopies}) {
		return c.CreateVolume(ctx, v)
	}
	check, err := c.CheckClass(ctx, class)
	if err == nil && check.Problem != "" {
		err = errors.New(check.Problem)
	}
	if err == nil {
		v, err = c.CreateVolume(ctx, v)
	}
	if err != nil {
		return v, err
	}
	class.FilePath = api.NewFilePath("/" + name)
	set, err := c.SetClass(ctx, class)
	if err != nil {
		return v, fmt.Errorf("volume %s was created, but its class is incomplete (%w): run `hawser class set`", name, err)
	}
	v.Warning = set.Warning
	return v, nil
}

func writeVolume(w io.Writer, v api.Volume) { writeVolumes(w, []api.Volume{v}) }

var writeVolumes = asTable(volumeRows)

func volumeRows(t io.Writer, list []api.Volume) {
	poolHeading, pool := poolColumn(list, func(v api.Volume) string { return v.Pool })
	fmt.Fprintln(t, "VOLUME"+poolHeading+"\tID\tCONSISTENCY\tCOPIES\tFILES\tDATA\tSTATE")
	for _, v := range list {
		state := v.State
		if v.Until != nil {
			state += ", purged at " + v.Until.Format(time.RFC3339)
		}
		fmt.Fprintf(t, "%s\t%d\t%s\t%d%s\t%d\t%s\t%s\n", v.Name+pool(v), v.ID, v.Consistency, v.Copies, listing.MinCopies(",", v.MinCopies), v.Files, humanize.IBytes(v.Bytes), state)
	}
}
