package cli

import (
	"strings"
	"testing"
)

func TestBenchTrainAndPack(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, step := range []struct{ command, output, err string }{
		{command: "bench train data --prepare --workloads files --files 4 --sample-size 1KiB", output: "prepared 4.0 KiB"},
		{command: "bench train data --compute 1us", output: "100.0%"},
		{command: "bench train data --compute 0 -o json", output: `"samples": 4,`},
		{command: "bench train data --files 5", err: "was prepared with --files 4"},
		{command: "bench train data --workloads tree", err: `without the workload "tree"`},
		{command: "bench train data --workloads sleep", err: `unknown workload "sleep"`},
		{command: "bench train data --direct", err: "multiples of 4KiB"},
		{command: "bench train data --batch 0", err: "--batch is 0"},
		{command: "bench train missing", err: "has no prepared dataset"},
		{command: "dataset pack data/files out/ --shard-size 4KiB", output: "4 samples (4 files, 8.0 KiB) into out/shard-{000000..000001}.tar"},
		{command: "dataset pack data/files out --shard-size 4KiB -o json", output: `"reused_shards": 2`},
		{command: "dataset pack data data", err: "data is not empty"},
		{command: "dataset pack data new --shard-size 256", err: "at least 4KiB"},
		{command: "dataset pack data/files images --format erofs", output: "packed 4 files into 1 image ("},
		{command: "dataset pack data/files images --format erofs -o json", output: `"reused_images": 1`},
		{command: "dataset pack data/files out --format erofs", err: "was packed with other options"},
		{command: "dataset pack data/files images", err: "was packed with other options"},
		{command: "dataset pack data/files new --format erofs --seed 2", err: "only to --format webdataset"},
		{command: "dataset pack data/files new --format zip", err: `unknown format "zip"`},
		{command: "dataset mount out new", err: "not packed with --format erofs"},
		{command: "dataset mount data new", err: "has no index.json"},
	} {
		out, _, err := run(strings.Fields(step.command)...)
		if (err != nil) != (step.err != "") || err != nil && !strings.Contains(err.Error(), step.err) || !strings.Contains(out, step.output) {
			t.Errorf("got %q and error %v, want %+v", out, err, step)
		}
	}
}
