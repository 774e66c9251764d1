package trainbench

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/hawserfs/hawser/tools/bench"
)

// runCheckpoints saves and restores one file per accelerator in each epoch.
func (c *Config) runCheckpoints(ctx context.Context, dir string) ([]Workload, error) {
	parent, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	files := fileSet{
		count: c.Accelerators, size: c.CheckpointSize, readSize: chunkSize,
		path: func(rank int) string { return fmt.Sprintf("%s/rank-%d.bin", dir, rank) },
	}
	save := func(ctx context.Context, _ []byte, rank int) error {
		path := files.path(rank)
		if err := files.write(ctx, rank, path+".tmp"); err != nil {
			return err
		}
		if err := os.Rename(path+".tmp", path); err != nil {
			return err
		}
		return parent.Sync()
	}
	restore := func(ctx context.Context, buf []byte, rank int) error {
		return files.read(rank, buf, c.Direct, ctx.Err)
	}
	results := []Workload{{Name: "checkpoint-write"}, {Name: "checkpoint-read"}}
	for epoch := 1; epoch <= c.Epochs; epoch++ {
		for i, do := range []func(context.Context, []byte, int) error{save, restore} {
			label := fmt.Sprintf("%s: epoch %d of %d", results[i].Name, epoch, c.Epochs)
			p := pass{label: label, files: files, jobs: files.count, progress: c.Progress}
			e, err := measure(dir, files, func() (*bench.Histogram, error) {
				return p.run(ctx, func(ctx context.Context, w *worker, rank int) error {
					start := time.Now()
					err := do(ctx, w.buf, rank)
					w.latency.Record(time.Since(start))
					return err
				})
			})
			if err != nil {
				return nil, err
			}
			results[i].Epochs = append(results[i].Epochs, e)
		}
	}
	return results, nil
}
