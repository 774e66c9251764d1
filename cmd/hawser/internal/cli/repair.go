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

func (s *shared) repair() *cobra.Command {
	cmd := &cobra.Command{Use: "repair", Short: "Inspect re-replication and data moves"}
	client := s.admin(cmd)
	status := &cobra.Command{
		Use: "status", Short: "Show running, queued and blocked repairs and moves", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
				list, err := c.RepairStatus(ctx)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), list, func(w io.Writer) { writeRepair(w, list) })
			})
		},
	}
	cmd.AddCommand(s.outputFlag(status))
	return cmd
}

func writeRepair(w io.Writer, list []api.VolumeRepair) {
	for _, v := range list {
		for _, text := range v.Lacking {
			fmt.Fprintln(w, text)
		}
		switch {
		case v.Error != "":
			fmt.Fprintf(w, "volume %s: %s\n", v.Volume, v.Error)
			continue
		case len(v.Status.Moves)+len(v.Status.Waits) == 0 && len(v.Lacking) > 0:
			fmt.Fprintf(w, "volume %s: no replica set is being moved; a store that is down is replaced only after repair.after, and only if another is free\n", v.Volume)
			continue
		case len(v.Status.Moves)+len(v.Status.Waits) == 0:
			fmt.Fprintf(w, "volume %s: nothing to repair or move\n", v.Volume)
			continue
		}
		fmt.Fprintf(w, "volume %s (leader %s): %d replica sets are being moved, %d waiting", v.Volume, v.Leader, len(v.Status.Moves), len(v.Status.Waits))
		if eta := v.Status.ETA(); eta > 0 {
			fmt.Fprintf(w, "; about %v to go", eta)
		}
		fmt.Fprintln(w)
		t := newTable(w)
		fmt.Fprintln(t, "SET\tREASON\tFROM\tTO\tBLOBS\tDATA\tRATE")
		for _, m := range v.Status.Moves {
			fmt.Fprintf(t, "%d\t%s\t%s\t%d\t%d of %d\t%s of %s\t%s/s\n", m.Set, m.Reason, storeName(uint32(m.From)), m.To,
				m.Blobs, m.AllBlobs, humanize.IBytes(m.Bytes), humanize.IBytes(m.AllBytes), humanize.IBytes(uint64(m.Rate)))
		}
		for _, x := range v.Status.Waits {
			why := x.Why
			if why == "" {
				why = "queued"
			}
			fmt.Fprintf(t, "%d\t%s\t%s\t\t%d\t%s\t%s\n", x.Set, x.Reason, storeName(uint32(x.From)), x.Blobs, humanize.IBytes(x.Bytes), why)
		}
		t.flush()
	}
}

func storeName(id uint32) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprint(id)
}
