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
	"github.com/hawserfs/hawser/internal/bytename"
)

// maxImportFailures is how many failed attempts in a row end the wait for an import.
const maxImportFailures = 5

func datasetImport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "import s3://BUCKET/PREFIX PATH", Short: "Present the objects in a bucket as a sealed tree", Args: cobra.ExactArgs(2),
		Long: "List the objects under PREFIX and create a file for each in PATH, a new or empty directory. Data is\n" +
			"fetched when it is read, or by `hawser dataset warm`. The bucket must belong to a remote (see\n" +
			"`hawser remote add`); REMOTE:PREFIX names one.\n\n" +
			"The import continues in the background if you interrupt the command; `hawser dataset cancel` stops it.\n" +
			"Start readers only when it has finished. Quotas count the files' full size. To delete the dataset, unseal it\n" +
			"and remove the files, which leaves the objects alone.\n\n" +
			"Some objects have no usable checksum, such as multipart uploads on some servers. --verify counts them, and\n" +
			"trusts the bytes of its first read.",
		Example: "  hawser dataset import s3://datasets/imagenet /main/imagenet\n  hawser dataset import s3://datasets/imagenet /main/imagenet --refresh",
	}
	var req api.ImportRequest
	cmd.Flags().BoolVar(&req.Copy, "copy", false, "verify the data and store it in the cluster, now and at each refresh")
	cmd.Flags().BoolVar(&req.Verify, "verify", false, "check each object against its ETag and record checksums for later reads, now and at each refresh")
	cmd.Flags().BoolVar(&req.Refresh, "refresh", false, "update an earlier import: add, replace and remove files to match the bucket")
	trash := cmd.Flags().Duration("trash", 0, "how long hawser rm undo can restore the copied files that a refresh deletes; 0 frees them at once (default: volumes.keep_removed)")
	cmd.Flags().Int64Var(&req.Brake, "brake", 0, "wait for confirmation before a refresh deletes more than this `percent` of the files; 100 never waits (default 50)")
	noWait := cmd.Flags().Bool("no-wait", false, "return at once; see the progress with hawser dataset status")
	allowIncomplete := cmd.Flags().Bool("allow-incomplete", false, "succeed although objects are skipped, or are in an archive class")
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) error {
		req.Source, req.FilePath = c.args[0], api.NewFilePath(c.args[1])
		req.Trash = ifChanged(cmd, "trash", *trash)
		d, err := c.BeginImport(ctx, req)
		if err == nil && !*noWait {
			d, err = awaitImport(c, d)
		}
		if err == nil {
			err = printResult(cmd, d, func(w io.Writer) { writeDataset(w, d) })
		}
		if err != nil || *noWait || *allowIncomplete {
			return err
		}
		return checkComplete(d.Import)
	}))
}

// checkComplete returns an error unless each object of a finished import has a readable file.
func checkComplete(x *api.Import) error {
	archived := x.Archived
	if x.Copy {
		archived = 0 // the cluster has their data
	}
	if x.Skipped+archived == 0 {
		return nil
	}
	return fmt.Errorf("the dataset is incomplete (skipped objects: %d, in an archive class: %d): "+
		"correct the bucket and repeat with --refresh, or accept that with --refresh --allow-incomplete", x.Skipped, archived)
}

func datasetCancel() *cobra.Command {
	var consent liftConsent
	cmd := report(&cobra.Command{
		Use: "cancel PATH", Short: "Stop an import; its files stay, and importing again resumes it", Args: cobra.ExactArgs(1),
		Long: "Stop the import into PATH. Its files stay, and importing again resumes it.\n\n" +
			"If a first import has not sealed the tree yet, lifecycle rules then apply to it.\n" + graceHelp,
		Example: "  hawser dataset cancel /main/imagenet",
	}, time.Minute, func(ctx context.Context, c *call) (api.Dataset, error) {
		d, err := c.CancelImport(ctx, api.CancelImportRequest{FilePath: api.NewFilePath(c.args[0]), Confirmed: consent.confirmed})
		return d, consent.report(c, err)
	}, writeDataset)
	return consent.ask(cmd, func(ctx context.Context, c *call) ([]api.Exposure, error) {
		return c.PreviewCancelImport(ctx, c.args[0])
	})
}

// awaitImport shows progress until the import has ended, waits for confirmation or keeps failing.
func awaitImport(c *call, d api.Dataset) (api.Dataset, error) {
	var failure error
	pending := func() bool {
		switch x := d.Import; {
		case x == nil || x.Cancelled:
			failure = errors.New("the import was cancelled")
		case x.Phase == importer.Done:
			return false
		case x.Waiting > 0:
			failure = fmt.Errorf("the refresh would delete %d files whose objects are gone: check the bucket, "+
				"then run `hawser deletions confirm %s` or `hawser dataset cancel`", x.Waiting, bytename.Path(c.args[1]))
		case x.Failures >= maxImportFailures:
			failure = fmt.Errorf("%s\nThe cluster keeps retrying; `hawser dataset cancel` stops that", x.Error)
		}
		return failure == nil
	}
	progress := progressLog{w: c.errOut}
	show := func() {
		if d.State == api.DatasetSealing || d.State == api.DatasetUnsealing || len(d.Unconfirmed) > 0 {
			progress.show(datasetLine(d))
		} else {
			progress.show(importLine(d.Import))
		}
	}
	if err := c.await(pending, show, refreshDataset(c, &d)); err != nil {
		return d, fmt.Errorf("the import continues in the background (see `hawser dataset status`): %w", err)
	}
	return d, failure
}

// writeDataset describes a dataset's seal, and its import if it has one.
func writeDataset(w io.Writer, d api.Dataset) {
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
	if x := d.Import; x.Archived > 0 {
		keys := append([]string{x.FirstArchived}, x.MoreArchived...)
		for _, key := range keys {
			fmt.Fprintf(w, "archived %q: its file gives EIO unless the object is restored in the bucket\n", key)
		}
		if more := x.Archived - uint64(len(keys)); more > 0 {
			fmt.Fprintf(w, "archived %d more: see the log of the volume's leader\n", more)
		}
	}
}

func importLine(x *api.Import) string {
	state := string(x.Phase)
	if x.Cancelled {
		state = "cancelled while " + state
	}
	line := fmt.Sprintf("import of %s: %s (objects: %d, size: %s", bytename.Path(x.Source), state, x.Files, humanize.IBytes(x.Bytes))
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
	if x.Waiting > 0 {
		line += fmt.Sprintf("; waits for confirmation to delete %d files", x.Waiting)
	}
	if x.Paused {
		line += "; waits for `hawser deletions resume`"
	}
	if x.Error != "" {
		line += "; will retry after: " + x.Error
	}
	return line
}
