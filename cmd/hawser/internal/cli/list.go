package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

// listByVolume concatenates the lists of the volume that the command names, or of all live volumes.
func (c *call) listByVolume[T any](ctx context.Context, listOf func(ctx context.Context, volume string) ([]T, error)) ([]T, error) {
	names, err := volumeNames(ctx, c)
	if err != nil {
		return nil, err
	}
	list := []T{}
	for _, name := range names {
		more, err := listOf(ctx, name)
		if err != nil {
			return nil, err
		}
		list = append(list, more...)
	}
	return list, nil
}

func volumeNames(ctx context.Context, c *call) (names []string, _ error) {
	if len(c.args) > 0 {
		return []string{volumeName(c.args[0])}, nil
	}
	all, err := c.Volumes(ctx)
	for _, v := range all {
		if v.State == "live" {
			names = append(names, v.Name)
		}
	}
	return names, err
}

func classList() *cobra.Command {
	const short = "List each volume's class, and the directories whose class differs from their parent's"
	cmd := &cobra.Command{
		Use: "list [VOLUME]", Short: short, Args: cobra.MaximumNArgs(1),
		Long:    short + ". This reads\nall of a volume's inodes.",
		Example: "  hawser class list\n  hawser class list main",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) ([]api.Class, error) {
		return c.listByVolume(ctx, func(ctx context.Context, volume string) ([]api.Class, error) {
			return volumeClasses(ctx, c.Client, volume)
		})
	}, func(w io.Writer, list []api.Class) {
		for _, class := range list {
			writeClass(w, class)
		}
	})
}

// volumeClasses returns the classes of a volume's root and of the directories that differ from their parents.
func volumeClasses(ctx context.Context, c *api.Client, volume string) (list []api.Class, _ error) {
	roots, err := c.ClassRoots(ctx, volume)
	if err != nil {
		return nil, err
	}
	for _, dir := range append([]api.FilePath{api.NewFilePath("/" + volume)}, roots...) {
		class, err := c.Class(ctx, dir.Exact())
		if err != nil {
			return nil, err
		}
		list = append(list, class)
	}
	return list, nil
}

func datasetList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [VOLUME]", Short: "List the sealed and imported datasets", Args: cobra.MaximumNArgs(1),
		Example: "  hawser dataset list\n  hawser dataset list main",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) ([]api.Dataset, error) { return c.listByVolume(ctx, c.Datasets) }, writeDatasets)
}

var writeDatasets = asList("no datasets", datasetRows)

func datasetRows(t io.Writer, list []api.Dataset) {
	fmt.Fprintln(t, "PATH\tSTATE\tFILES\tDATA\tSOURCE\tUSER")
	for _, d := range list {
		source := "-"
		if d.Import != nil {
			source = d.Import.Source
		}
		user := "-"
		if d.User != nil {
			user = fmt.Sprint(*d.User)
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\t%s\n", bytename.Path(d.Exact()), d.State, d.Files, humanize.IBytes(d.Bytes), source, user)
	}
}
