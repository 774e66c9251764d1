package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/wait"
)

func classConversions() *cobra.Command {
	cmd := &cobra.Command{Use: "conversions", Short: "List running and recent conversions", Args: cobra.NoArgs}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Conversion, error) { return c.Conversions(ctx) }, writeConversions)
}

func classCancel() *cobra.Command {
	cmd := &cobra.Command{Use: "cancel PATH", Short: "Cancel the conversion of PATH; converted files stay converted", Args: cobra.ExactArgs(1)}
	return action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		return c.CancelConversion(ctx, api.ConversionRequest{FilePath: api.NewFilePath(c.args[0])})
	})
}

// awaitConversion shows the progress of a conversion until it ends.
func awaitConversion(ctx context.Context, c *api.Client, class api.Class, w io.Writer) error {
	progress := progressLog{w: w}
	for wait.Sleep(ctx, 500*time.Millisecond) {
		x, ok, err := conversionOf(ctx, c, class)
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil:
			return fmt.Errorf("failed to read the progress of the conversion, which continues in the background: %w", err)
		case !ok:
			return errors.New("the conversion was superseded by another: see `hawser class conversions`")
		}
		progress.show(progressOf(&x))
		switch {
		case x.State == "cancelled":
			return errors.New("the conversion was cancelled")
		case !x.Running():
			return nil
		}
	}
	fmt.Fprintln(w, "the conversion continues in the background: see `hawser class conversions`, or stop it with `hawser class cancel`")
	return nil
}

// conversionOf returns the conversion that setting a class has started.
func conversionOf(ctx context.Context, c *api.Client, class api.Class) (api.Conversion, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, shortTimeout)
	defer cancel()
	var missing error
	resolved := withoutJunctions(ctx, c, class.Exact())
	list, err := c.Conversions(allowPartial(ctx, &missing))
	i := slices.IndexFunc(list, func(x api.Conversion) bool {
		return x.ID == class.Conversion && (x.Exact() == class.Exact() || x.Exact() == resolved)
	})
	if err != nil || i < 0 {
		return api.Conversion{}, false, cmp.Or(err, missing)
	}
	return list[i], true, nil
}

func progressOf(x *api.Conversion) string {
	s := fmt.Sprintf("%s: pass %d, %d of %d files; %d blobs, %s converted", x.State, x.Pass, x.Walked, x.Files, x.Blobs, humanize.IBytes(x.Bytes))
	if x.Kept > 0 {
		s += fmt.Sprintf("; %d blobs skipped because they are shared with files that need more redundancy or another location", x.Kept)
	}
	if x.Errors > 0 {
		s += fmt.Sprintf("; %d attempts failed", x.Errors)
	}
	return s
}

var writeConversions = asList("no conversions", conversionRows)

func conversionRows(t io.Writer, list []api.Conversion) {
	fmt.Fprintln(t, "PATH\tCLASS\tSTATE\tSINCE\tPASS\tFILES\tBLOBS\tDATA\tKEPT\tERRORS")
	for _, x := range list {
		since := x.Begun
		if x.Ended != nil {
			since = *x.Ended
		}
		fmt.Fprintf(t, "%s\tcopies=%d%s ec=%s%s\t%s\t%s\t%d\t%d of %d\t%d\t%s\t%d\t%d\n",
			bytename.Path(x.Exact()), x.Copies, listing.MinCopies(" ", x.MinCopies), x.Code, where(x.Disk, x.Unit)+x.Settings(" "), x.State, humanize.Time(since),
			x.Pass, x.Walked, x.Files, x.Blobs, humanize.IBytes(x.Bytes), x.Kept, x.Errors)
	}
}
