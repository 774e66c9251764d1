package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (s *shared) volume() *cobra.Command {
	cmd := &cobra.Command{Use: "volume", Short: "Manage volumes, the file systems exported under server:/"}
	client := s.admin(cmd)
	var class api.Class
	create := &cobra.Command{
		Use: "create NAME", Short: "Create a volume", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkClass(class); err != nil {
				return err
			}
			return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
				v, err := c.CreateVolume(ctx, api.Volume{Name: args[0], Consistency: class.Consistency, Copies: class.Copies, MinCopies: *class.MinCopies})
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), v, func(w io.Writer) { writeVolumes(w, []api.Volume{v}) })
			})
		},
	}
	classFlags(create, &class)
	list := &cobra.Command{
		Use: "list", Short: "List volumes, including deleted ones that can be restored", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				all, err := c.Volumes(ctx)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), all, func(w io.Writer) { writeVolumes(w, all) })
			})
		},
	}
	show := &cobra.Command{
		Use: "show NAME", Short: "Show a volume", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				all, err := c.Volumes(ctx)
				if err != nil {
					return err
				}
				for _, v := range all {
					if v.Name == args[0] {
						return s.print(cmd.OutOrStdout(), v, func(w io.Writer) { writeVolumes(w, []api.Volume{v}) })
					}
				}
				return fmt.Errorf("there is no volume %q: `hawser volume list` lists them", args[0])
			})
		},
	}
	cmd.AddCommand(s.outputFlag(create), s.outputFlag(list), s.outputFlag(show), deleteVolume(client), undeleteVolume(client))
	return cmd
}

func writeVolumes(w io.Writer, list []api.Volume) {
	t := newTable(w)
	fmt.Fprintln(t, "VOLUME\tID\tCONSISTENCY\tCOPIES\tFILES\tDATA\tSTATE")
	for _, v := range list {
		state := v.State
		if v.Until != nil {
			state += ", purged at " + v.Until.Format(time.RFC3339)
		}
		fmt.Fprintf(t, "%s\t%d\t%s\t%d%s\t%d\t%s\t%s\n", v.Name, v.ID, v.Consistency, v.Copies, minCopies(",", v.MinCopies), v.Files, humanize.IBytes(v.Bytes), state)
	}
	t.flush()
}
