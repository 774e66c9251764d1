package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/webdataset"
	"github.com/hawserfs/hawser/tools/bench"
)

func datasetPack() *cobra.Command {
	o := webdataset.Options{ShardSize: 256 << 20}
	cmd := &cobra.Command{
		Use: "pack SRC DST", Short: "Pack small files into WebDataset tar shards", Args: cobra.ExactArgs(2),
		Long: "Copy the files under SRC into tar shards of nearly equal size. SRC and DST are directories on this\n" +
			"machine, on any file system; no server is needed. DST must be new or empty.\n\n" +
			"Files whose paths match up to the first dot of the file name, such as cat/1.jpg and cat/1.cls, are\n" +
			"one sample and stay together. Hidden files and files without an extension are skipped and reported.\n" +
			"After an interruption, run the same command again to resume.",
	}
	f := cmd.Flags()
	f.Var(newBytes(&o.ShardSize), "shard-size", "target size of a shard")
	f.BoolVar(&o.Shuffle, "shuffle", true, "mix the samples of all directories; --shuffle=false sorts them by name")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed for --shuffle")
	f.IntVarP(&o.Jobs, "jobs", "j", 8, "number of shards to write concurrently")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Source, o.Dest = args[0], args[1]
		show, stop := progressBar(cmd.Context(), cmd.ErrOrStderr())
		if show != nil {
			o.Progress = func(done float64, status string) { show(bench.Progress{Done: done, What: status}) }
		}
		r, err := webdataset.Pack(cmd.Context(), o)
		stop()
		if err != nil {
			return withResumeHint(err)
		}
		return printResult(cmd, r, func(w io.Writer) {
			fmt.Fprintf(w, "packed %d samples (%d files, %s) into %s/shard-{000000..%06d}.tar\n",
				r.Samples, r.Files, humanize.IBytes(uint64(r.Bytes)), strings.TrimRight(o.Dest, "/"), len(r.Shards)-1)
			if r.Reused > 0 {
				fmt.Fprintf(w, "reused %d of %d shards from an earlier run\n", r.Reused, len(r.Shards))
			}
			for _, skipped := range r.Skipped {
				fmt.Fprintf(w, "skipped %d (%s), such as %q\n", skipped.Count, skipped.Reason, skipped.Example)
			}
		})
	}
	return withJSON(cmd)
}
