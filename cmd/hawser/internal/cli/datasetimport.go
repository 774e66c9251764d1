package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/internal/wait"
)

// maxImportFailures is how many failed attempts in a row end the wait for an import.
const maxImportFailures = 5

func (s *shared) datasetImport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "import s3://BUCKET/PREFIX PATH", Short: "Present the objects in a bucket as a sealed tree", Args: cobra.ExactArgs(2),
		Long: "List the objects under PREFIX and create a file for each in PATH, a new or empty directory. Data is\n" +
			"fetched when it is read, or by `hawser dataset warm`. The bucket must belong to a remote (see\n" +
			"`hawser remote add`); REMOTE:PREFIX names one.\n\n" +
			"The import continues in the background if you interrupt the command; `hawser dataset cancel` stops it.",
		Example: "  hawser dataset import s3://datasets/imagenet /main/imagenet\n  hawser dataset import s3://datasets/imagenet /main/imagenet --refresh",
	}
	client := s.admin(cmd)
	var req api.ImportRequest
	cmd.Flags().BoolVar(&req.Copy, "copy", false, "verify the data and store it in the cluster, now and at each refresh")
	cmd.Flags().BoolVar(&req.Verify, "verify", false, "check each object against its ETag and record checksums for later reads, now and at each refresh")
	cmd.Flags().BoolVar(&req.Refresh, "refresh", false, "update an earlier import: add, replace and remove files to match the bucket")
	noWait := cmd.Flags().Bool("no-wait", false, "return at once; see the progress with hawser dataset status")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Source, req.FilePath = args[0], api.NewFilePath(args[1])
		return with(cmd.Context(), time.Minute, client, func(ctx context.Context, c *api.Client) error {
			d, err := c.BeginImport(ctx, req)
			if err == nil && !*noWait {
				d, err = awaitImport(cmd.Context(), c, d, cmd.ErrOrStderr())
			}
			if err != nil {
				return err
			}
			return s.print(cmd.OutOrStdout(), d, func(w io.Writer) { writeDataset(w, &d) })
		})
	}
	return s.outputFlag(cmd)
}

func (s *shared) datasetCancel() *cobra.Command {
	return s.reportCommand(&cobra.Command{
		Use: "cancel PATH", Short: "Stop an import; its files stay, and importing again resumes it", Args: cobra.ExactArgs(1),
		Example: "  hawser dataset cancel /main/imagenet",
	}, func(ctx context.Context, c *api.Client, w io.Writer, args []string) error {
		d, err := c.CancelImport(ctx, api.NewFilePath(args[0]))
		if err != nil {
			return err
		}
		return s.print(w, d, func(w io.Writer) { writeDataset(w, &d) })
	})
}

// awaitImport writes progress to w until the import has ended or keeps failing.
func awaitImport(ctx context.Context, c *api.Client, d api.Dataset, w io.Writer) (_ api.Dataset, err error) {
	for pause, last := 50*time.Millisecond, ""; err == nil; pause = min(2*pause, time.Second) {
		switch x := d.Import; {
		case x == nil || x.Cancelled:
			return d, errors.New("the import was cancelled")
		case x.Phase == importer.Done:
			return d, nil
		case x.Failures >= maxImportFailures:
			return d, fmt.Errorf("%s\nThe cluster keeps retrying; `hawser dataset cancel` stops that", x.Error)
		}
		line := importLine(d.Import)
		if d.State == api.DatasetSealing || d.State == api.DatasetUnsealing || len(d.Unconfirmed) > 0 {
			line = datasetLine(&d)
		}
		if line != last && pause == time.Second {
			fmt.Fprintln(w, line)
			last = line
		}
		wait.Sleep(ctx, pause) // if it is interrupted, the request fails
		d, err = datasetCall(c.Dataset).run(ctx, d.Path)
	}
	return d, fmt.Errorf("the import continues in the background (see `hawser dataset status`): %w", err)
}

// writeDataset describes a dataset's seal, and its import if it has one.
func writeDataset(w io.Writer, d *api.Dataset) {
	fmt.Fprintln(w, datasetLine(d))
	if d.Import == nil {
		return
	}
	fmt.Fprintln(w, importLine(d.Import))
	for _, k := range d.Import.SkippedKeys {
		fmt.Fprintf(w, "skipped %q: %s\n", k.Key, k.Reason)
	}
	if more := d.Import.Skipped - uint64(len(d.Import.SkippedKeys)); more > 0 {
		fmt.Fprintf(w, "skipped %d more: see the log of the volume's leader\n", more)
	}
}

func importLine(x *api.Import) string {
	state := string(x.Phase)
	if x.Cancelled {
		state = "cancelled while " + state
	}
	line := fmt.Sprintf("import of %s: %s (objects: %d, size: %s", quoteUnprintable(x.Source), state, x.Files, humanize.IBytes(x.Bytes))
	if x.Refresh {
		line += fmt.Sprintf(", added: %d, replaced: %d, removed: %d", x.Added, x.Replaced, x.Removed)
	}
	if x.Verify {
		line += ", verified: " + humanize.IBytes(x.Verified)
	}
	if x.NoDigest > 0 {
		line += fmt.Sprintf(", objects without a digest: %d", x.NoDigest)
	}
	if x.Copy {
		line += ", copied: " + humanize.IBytes(x.Copied)
	}
	line += fmt.Sprintf(", skipped: %d)", x.Skipped)
	if x.Error != "" {
		line += "; will retry after: " + x.Error
	}
	return line
}
