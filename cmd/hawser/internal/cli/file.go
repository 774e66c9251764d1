package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

func fileCommand() *cobra.Command {
	verify := false
	cmd := &cobra.Command{
		Use: "file PATH", Short: "Show a file's extents and the location and health of its replicas", Args: cobra.ExactArgs(1),
		Long: "PATH starts with the volume name. The exit status is 0 if all replicas are present.",
	}
	cmd.Flags().BoolVar(&verify, "verify", false, "read every copy and verify its checksums")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return callServer(cmd, args, noTimeout, func(ctx context.Context, c *call) error {
			f, err := c.File(ctx, args[0], verify)
			if err == nil {
				err = printResult(cmd, f, func(w io.Writer) { writeFile(w, f) })
			}
			if h := f.Health; err == nil && h.Degraded+h.Lost > 0 {
				return fmt.Errorf("%d of the file's blobs lack a copy, %d are unreadable: check `hawser status`, then run `hawser scrub` on the file", h.Degraded, h.Lost)
			}
			return err
		})
	}
	return withJSON(withSocket(cmd))
}

func writeFile(w io.Writer, f api.File) {
	fmt.Fprintf(w, "%s: %s, inode %d of volume %s, %d bytes (%s in extents), %s\n",
		bytename.Path(f.Exact()), f.Type, f.Ino, f.Volume, f.Size, humanize.IBytes(f.Used), f.Class)
	if h := f.Health; f.OmittedExtents > 0 {
		fmt.Fprintf(w, "%d blobs are whole, %d lack a copy and %d are unreadable; %d extents and %d blobs are not listed\n",
			h.Whole, h.Degraded, h.Lost, f.OmittedExtents, f.OmittedBlobs)
	}
	if len(f.Extents) == 0 {
		return
	}
	t := newTable(w)
	fmt.Fprintln(t, "\nOFFSET\tLENGTH\tBLOB\tAT")
	for _, e := range f.Extents {
		if e.Inline {
			fmt.Fprintf(t, "%d\t%d\tinline\t\n", e.Off, e.Len)
		} else {
			fmt.Fprintf(t, "%d\t%d\t%s\t%d\n", e.Off, e.Len, e.Blob, e.At)
		}
	}
	t.flush()
	if len(f.Blobs) == 0 {
		return
	}
	t = newTable(w)
	fmt.Fprintln(t, "\nBLOB\tLENGTH\tCRC32C\tREFERENCES\tREPLICA SET\tDISK\tNODE\tCOPY")
	for _, b := range f.Blobs {
		for i, c := range b.Copies {
			set, place := fmt.Sprintf("%d, %s", b.Set, b.State), fmt.Sprintf("%d\t%s", c.Store, c.Node)
			if b.Remote != "" {
				set, place = b.State, fmt.Sprintf("%s:%q\t-", b.Remote, b.Key)
			}
			if b.Encryption != "" {
				set += ", encrypted with key " + b.Encryption
			}
			if i == 0 {
				fmt.Fprintf(t, "%s\t%d\t%08x\t%d\t%s\t", b.Blob, b.Len, b.CRC, b.Refs, set)
			} else {
				fmt.Fprint(t, "\t\t\t\t\t")
			}
			health := c.Health
			if b.Code != "" {
				health = fmt.Sprintf("shard %d of %s, %s", c.Shard, b.Code, health)
			}
			if c.Why != "" {
				health += ": " + c.Why
			}
			fmt.Fprintf(t, "%s\t%s\n", place, health)
		}
	}
	t.flush()
}
