package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/erofsimage"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/webdataset"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/tools/bench"
)

func datasetPack() *cobra.Command {
	o := webdataset.Options{ShardSize: 256 << 20}
	cmd := &cobra.Command{
		Use: "pack SRC DST", Short: "Pack small files into WebDataset tar shards or EROFS images", Args: cobra.ExactArgs(2),
		Long: "Copy the files under SRC into a few large ones. SRC and DST are directories on this machine, on any\n" +
			"file system; no server is needed. DST must be new or empty. After an interruption, run the same\n" +
			"command again to resume.\n\n" +
			"The format webdataset writes tar shards of nearly equal size. Files whose paths match up to the first\n" +
			"dot of the file name, such as cat/1.jpg and cat/1.cls, are one sample and stay together. Hidden files\n" +
			"and files without an extension are skipped, which fails the command unless you allow it.\n\n" +
			"The format erofs writes file system images, which `hawser dataset mount` shows as the original tree.\n\n" +
			"A file with an ACL loses, in an image, the permission bits that would allow more than that ACL.",
	}
	f := cmd.Flags()
	format := f.String("format", "webdataset", "webdataset or erofs")
	f.Var(newBytes(&o.ShardSize), "shard-size", "target size of a shard; for erofs, the default is 16GiB")
	f.BoolVar(&o.Shuffle, "shuffle", true, "mix the samples of all directories; --shuffle=false sorts them by name")
	f.BoolVar(&o.DottedFields, "dotted-fields", false, "accept a sample whose extensions have dots, such as 1.left.jpg and 1.right.jpg")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed for --shuffle")
	f.IntVarP(&o.Jobs, "jobs", "j", 8, "number of shards to write concurrently")
	f.Bool(allowIncompleteFlag, false, "succeed although the format cannot hold some files")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Source, o.Dest = args[0], args[1]
		switch *format {
		case "webdataset":
			return packShards(cmd, o)
		case "erofs":
			if f.Changed("shuffle") || f.Changed("seed") || o.DottedFields {
				return errors.New("--shuffle, --seed and --dotted-fields apply only to --format webdataset")
			}
			if !f.Changed("shard-size") {
				o.ShardSize = erofsimage.DefaultImageSize
			}
			return packImages(cmd, erofsimage.Options{Source: o.Source, Dest: o.Dest, ImageSize: o.ShardSize, Jobs: o.Jobs})
		}
		return fmt.Errorf("unknown format %q: use webdataset or erofs", *format)
	}
	return withJSON(cmd)
}

func packShards(cmd *cobra.Command, o webdataset.Options) error {
	show, stop := packProgress(cmd)
	o.Progress = show
	r, err := webdataset.Pack(cmd.Context(), o)
	stop()
	if err != nil {
		return withResumeHint(err)
	}
	return printPack(cmd, r, r.Skipped, func(w io.Writer) {
		fmt.Fprintf(w, "packed %d samples (%d files, %s) into %s/shard-{000000..%06d}.tar\n",
			r.Samples, r.Files, humanize.IBytes(uint64(r.Bytes)), bytename.Path(strings.TrimRight(o.Dest, "/")), len(r.Shards)-1)
		if r.Reused > 0 {
			fmt.Fprintf(w, "reused %d of %d shards from an earlier run\n", r.Reused, len(r.Shards))
		}
		writeTally(w, "skipped", r.Skipped)
		writeReaders(w, r.Readers)
	})
}

func packImages(cmd *cobra.Command, o erofsimage.Options) error {
	show, stop := packProgress(cmd)
	o.Progress = show
	o.LostACL = func(path string, mode fs.FileMode) {
		fmt.Fprintf(cmd.ErrOrStderr(), "%q has the mode %03o in place of its ACL\n", path, uint32(mode))
	}
	r, err := erofsimage.Pack(cmd.Context(), o)
	stop()
	if err != nil {
		return withResumeHint(err)
	}
	return printPack(cmd, r, r.Skipped, func(w io.Writer) {
		images := english.Plural(len(r.Images), "image", "")
		fmt.Fprintf(w, "packed %d files into %s (%s) in %s\n", r.Files, images, humanize.IBytes(uint64(r.Bytes)), bytename.Path(o.Dest))
		if r.Reused > 0 {
			fmt.Fprintf(w, "reused %d of %s from an earlier run\n", r.Reused, images)
		}
		writeTally(w, "skipped", r.Skipped)
		writeTally(w, "included", r.Notes)
		writeReaders(w, r.Readers)
	})
}

const allowIncompleteFlag = "allow-incomplete"

// printPack prints the result of a pack, and then fails if that lacks files without the user's consent.
func printPack[Result any](cmd *cobra.Command, r Result, skipped shardset.Tally, text func(io.Writer)) error {
	if err := printResult(cmd, r, text); err != nil || len(skipped) == 0 || flagText(cmd, allowIncompleteFlag) == "true" {
		return err
	}
	return fmt.Errorf("the result lacks the skipped files, such as %q: rename or remove them, or accept that with --%s", skipped[0].Example, allowIncompleteFlag)
}

// packProgress starts a progress bar. show is nil if there is no terminal.
func packProgress(cmd *cobra.Command) (show func(done float64, status string), stop func()) {
	bar, stop := progressBar(cmd.Context(), cmd.ErrOrStderr())
	if bar == nil {
		return nil, stop
	}
	return func(done float64, status string) { bar(bench.Progress{Done: done, What: status}) }, stop
}

func writeTally(w io.Writer, verb string, tally shardset.Tally) {
	for _, c := range tally {
		fmt.Fprintf(w, "%s %d (%s), such as %q\n", verb, c.Count, c.Reason, c.Example)
	}
}

func writeReaders(w io.Writer, r shardset.Readers) {
	switch r.Audience {
	case shardset.Group:
		fmt.Fprintf(w, "at most you and group %d can read the result, because of the permissions of %q\n", r.GID, r.Because)
	case shardset.Owner:
		fmt.Fprintf(w, "only you can read the result, because of the permissions of %q\n", r.Because)
	}
}
