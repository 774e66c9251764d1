package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func dfCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "df", Short: "Show the cluster's total, used and usable space", Args: cobra.NoArgs,
		Long: "Show the sums of `hawser disk list`, which count every copy, and then the space for files of each class\n" +
			"that a volume has, which counts one copy. USABLE is what clients can still write. All classes share\n" +
			"the disks, so their rows do not add up. USED includes deleted volumes until they are purged, and data\n" +
			"that is only in a bucket.",
		Example: "  hawser df\n  hawser df -o json",
	}
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (clusterSpace, error) {
		st, err := memberStatus(ctx, c)
		return spaceOf(st), err
	}, writeSpace)
	cmd.Annotations[toleratesInvalidConfig] = ""
	return cmd
}

// A clusterSpace is the result of `hawser df`. Its sizes are in bytes.
type clusterSpace struct {
	Disks    diskSpace    `json:"disks"`
	Classes  []classSpace `json:"classes"`
	Warnings []string     `json:"warnings,omitempty"` // why the figures are old or incomplete
}

// A diskSpace sums the disks. Used and Free omit those that are not up.
type diskSpace struct {
	Count int    `json:"count"`
	Up    int    `json:"up"`
	Total uint64 `json:"total"`
	Used  uint64 `json:"used"`
	Free  uint64 `json:"free"`
}

// A classSpace counts one copy of the files. Used is the data of Volumes, whose roots have the class.
type classSpace struct {
	Class   string   `json:"class"`
	Total   uint64   `json:"total"`
	Used    uint64   `json:"used"`
	Usable  uint64   `json:"usable"`
	Volumes []string `json:"volumes"`
}

func spaceOf(st api.Status) clusterSpace {
	s := clusterSpace{Classes: []classSpace{}, Warnings: listing.SpaceWarnings(st)}
	for _, d := range st.Cluster.Stores {
		s.Disks.Count++
		if listing.Unmeasured(d) {
			d.Capacity, d.Free = 0, 0
		}
		s.Disks.Total += d.Capacity
		if strings.HasPrefix(d.State, "up") {
			s.Disks.Up++
			s.Disks.Used += d.Used
			s.Disks.Free += d.Free
		}
	}
	for _, class := range history.Classes(st.Cluster.Volumes) {
		row := classSpace{Class: class.Name, Total: class.Measured.Capacity, Usable: class.Measured.Available}
		for _, v := range class.Volumes {
			row.Used += v.Bytes
			row.Volumes = append(row.Volumes, v.Name)
		}
		s.Classes = append(s.Classes, row)
	}
	return s
}

func writeSpace(w io.Writer, s clusterSpace) {
	size := humanize.IBytes
	t := newTable(w)
	fmt.Fprintln(t, "DISKS\tTOTAL\tUSED\tFREE")
	fmt.Fprintf(t, "%d of %d up\t%s\t%s\t%s\n", s.Disks.Up, s.Disks.Count, size(s.Disks.Total), size(s.Disks.Used), size(s.Disks.Free))
	fmt.Fprintln(t, "\nCLASS\tTOTAL\tUSED\tUSABLE\tVOLUMES")
	for _, c := range s.Classes {
		total, usable := "-", "-"
		if c.Total > 0 {
			total, usable = size(c.Total), size(c.Usable)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\n", c.Class, total, size(c.Used), usable, len(c.Volumes))
	}
	t.flush()
	writeEach(w, "warning:", s.Warnings)
}
