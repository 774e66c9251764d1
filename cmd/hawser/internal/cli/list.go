package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// volumeNames returns the volume that args names, or else all live volumes.
func volumeNames(ctx context.Context, c *api.Client, args []string) (names []string, _ error) {
	if len(args) > 0 {
		return []string{volumeName(args[0])}, nil
	}
	all, err := c.Volumes(ctx)
	for _, v := range all {
		if v.State == "live" {
			names = append(names, v.Name)
		}
	}
	return names, err
}

func (s *shared) classList(client func() (*api.Client, error)) *cobra.Command {
	cmd := adminVerb("list [VOLUME]", "List each volume's class, and the directories whose class differs from their parent's",
		"List each volume's class, and the directories whose class differs from their parent's. This reads\nall of a volume's inodes.",
		cobra.MaximumNArgs(1), client, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
			volumes, err := volumeNames(ctx, c, args)
			if err != nil {
				return err
			}
			list := []api.Class{}
			for _, v := range volumes {
				roots, err := c.ClassRoots(ctx, v)
				if err != nil {
					return err
				}
				for _, dir := range append([]api.FilePath{api.NewFilePath("/" + v)}, roots...) {
					class, err := c.Class(ctx, dir.Exact())
					if err != nil {
						return err
					}
					list = append(list, class)
				}
			}
			return s.print(w, list, func(w io.Writer) {
				for _, class := range list {
					class.Path = quoteUnprintable(class.Path)
					writeClass(w, class)
				}
			})
		})
	cmd.Example = "  hawser class list\n  hawser class list main"
	return s.outputFlag(cmd)
}

func (s *shared) datasetList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [VOLUME]", Short: "List the sealed and imported datasets", Args: cobra.MaximumNArgs(1),
		Example: "  hawser dataset list\n  hawser dataset list main",
	}
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		volumes, err := volumeNames(ctx, c, args)
		if err != nil {
			return err
		}
		list := []api.Dataset{}
		for _, v := range volumes {
			more, err := c.Datasets(ctx, v)
			if err != nil {
				return err
			}
			list = append(list, more...)
		}
		return s.print(w, list, func(w io.Writer) { writeDatasets(w, list) })
	})
}

func writeDatasets(w io.Writer, list []api.Dataset) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no datasets")
		return
	}
	t := newTable(w)
	fmt.Fprintln(t, "PATH\tSTATE\tFILES\tDATA\tSOURCE")
	for _, d := range list {
		source := "-"
		if d.Import != nil {
			source = d.Import.Source
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\n", quoteUnprintable(d.Path), d.State, d.Files, humanize.IBytes(d.Bytes), source)
	}
	t.flush()
}
