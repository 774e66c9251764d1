// Package trainbench simulates the I/O of a training job on any mounted directory.
// Readers load and verify samples while simulated accelerators consume them in batches.
package trainbench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/tools/bench"
)

const (
	filesWorkload      = "files"
	shardsWorkload     = "shards"
	treeWorkload       = "tree"
	checkpointWorkload = "checkpoint"
	imageWorkload      = "image"

	directAlignment = 4 << 10
	maxBufferBytes  = 4 << 30
)

var (
	// defaultWorkloads lacks the image, whose mount needs root.
	defaultWorkloads = []string{filesWorkload, shardsWorkload, treeWorkload, checkpointWorkload}
	allWorkloads     = append(slices.Clone(defaultWorkloads), imageWorkload)
)

// A Layout determines the names and contents of a dataset's files.
type Layout struct {
	Files      int   `json:"files"` // in each of the files, tree and image workloads
	SampleSize int   `json:"sample_size"`
	Shards     int   `json:"shards"`
	ShardSize  int64 `json:"shard_size"` // rounded up to whole samples
	Depth      int   `json:"depth"`      // directory levels of the tree
}

// Config describes a benchmark.
type Config struct {
	Dir string `json:"dir"`
	Layout
	// LayoutSet makes Run refuse a prepared dataset with another Layout instead of adopting it.
	LayoutSet      bool          `json:"-"`
	Workloads      []string      `json:"workloads"` // empty: those that were prepared, or else all but the image
	Epochs         int           `json:"epochs"`
	Jobs           int           `json:"jobs"`
	Accelerators   int           `json:"accelerators"`
	Batch          int           `json:"batch"`      // samples per accelerator and step
	Compute        time.Duration `json:"compute_ns"` // per step
	Direct         bool          `json:"direct"`
	Seed           uint64        `json:"seed"`
	CheckpointDir  string        `json:"checkpoint_dir,omitempty"` // empty: Dir
	CheckpointSize int64         `json:"checkpoint_size"`          // per accelerator

	// Progress, if set, is called by one goroutine at a time.
	Progress func(bench.Progress) `json:"-"`
}

// Default returns a small benchmark. Its sample size and compute time per sample
// are those of ResNet-50 on an H100 in MLPerf Storage.
func Default() Config {
	return Config{
		Files: 2000, SampleSize: 112 << 10, Shards: 8, ShardSize: 64 << 20, Depth: 8,
		Epochs: 3, Jobs: 8, Accelerators: 2, Batch: 50, Compute: 28 * time.Millisecond,
		Seed: 1, CheckpointSize: 64 << 20,
	}
}

func (c *Config) validate() error {
	for i, w := range c.Workloads {
		if !slices.Contains(allWorkloads, w) {
			return fmt.Errorf("unknown workload %q: use %s", w, strings.Join(allWorkloads, ", "))
		}
		if slices.Contains(c.Workloads[:i], w) {
			return fmt.Errorf("workload %q is listed twice", w)
		}
	}
	err := cmp.Or(
		inRange("files", c.Files, 100_000_000),
		inRange("sample-size", c.SampleSize, 1<<30),
		inRange("shards", c.Shards, 1_000_000),
		inRange("shard-size", c.ShardSize, 1<<40),
		inRange("depth", c.Depth, 64),
		inRange("epochs", c.Epochs, 10_000),
		inRange("jobs", c.Jobs, 4096),
		inRange("accelerators", c.Accelerators, 1024),
		inRange("batch", c.Batch, 1_000_000),
		inRange("checkpoint-size", c.CheckpointSize, 1<<40),
	)
	switch {
	case err != nil:
		return err
	case c.Dir == "":
		return errors.New("the directory name is empty")
	case c.Compute < 0:
		return errors.New("--compute must not be negative")
	case int64(c.Jobs)*int64(c.SampleSize) > maxBufferBytes:
		return errors.New("--jobs times --sample-size must be at most 4GiB")
	case c.Direct && (c.SampleSize%directAlignment != 0 || c.CheckpointSize%directAlignment != 0):
		return errors.New("with --direct, --sample-size and --checkpoint-size must be multiples of 4KiB")
	}
	return nil
}

func inRange[T int | int64](flag string, v, limit T) error {
	if v < 1 || v > limit {
		return fmt.Errorf("--%s is %d; it must be from 1 to %d", flag, v, limit)
	}
	return nil
}

// String returns the flags that select l.
func (l Layout) String() string {
	return fmt.Sprintf("--files %d --sample-size %d --shards %d --shard-size %d --depth %d",
		l.Files, l.SampleSize, l.Shards, l.ShardSize, l.Depth)
}
