package trainbench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// Run measures the workloads. It reads the prepared dataset in cfg.Dir if there is
// one, and otherwise writes a temporary one. It removes everything that it writes.
func Run(ctx context.Context, cfg Config) (report *Report, err error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	prepared, err := readManifest(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if prepared != nil {
		if err := cfg.adopt(prepared); err != nil {
			return nil, err
		}
	} else if len(cfg.Workloads) == 0 {
		cfg.Workloads = defaultWorkloads
	}
	if slices.Contains(cfg.Workloads, imageWorkload) && os.Geteuid() != 0 {
		return nil, errors.New("the image workload needs root; choose others with --workloads")
	}

	// Create the temporary directories first, so that a bad path fails at once.
	var checkpoints string
	dataset := cfg.Dir
	remove := func(dir string) { err = errors.Join(err, os.RemoveAll(dir)) }
	if prepared == nil {
		if dataset, err = os.MkdirTemp(cfg.Dir, "hawser-bench-"); err != nil {
			return nil, fmt.Errorf("%s has no prepared dataset, and creating a temporary one failed: %w", cfg.Dir, err)
		}
		defer remove(dataset)
	}
	if slices.Contains(cfg.Workloads, checkpointWorkload) {
		if checkpoints, err = os.MkdirTemp(cmp.Or(cfg.CheckpointDir, cfg.Dir), "hawser-bench-"); err != nil {
			return nil, fmt.Errorf("checkpoints need a writable --checkpoint-dir: %w", err)
		}
		defer remove(checkpoints)
	}

	report = &Report{Config: cfg, Prepared: prepared != nil}
	for _, name := range cfg.Workloads {
		if name == checkpointWorkload {
			results, err := cfg.runCheckpoints(ctx, checkpoints)
			if err != nil {
				return nil, err
			}
			report.Workloads = append(report.Workloads, results...)
			continue
		}
		if prepared == nil {
			if err := cfg.writeDataset(ctx, dataset, name, false); err != nil {
				return nil, err
			}
		}
		var epochs []Epoch
		if name == imageWorkload {
			epochs, err = cfg.readImages(ctx, dataset)
		} else {
			epochs, err = cfg.readEpochs(ctx, name, cfg.fileSet(dataset, name))
		}
		if err != nil {
			return nil, err
		}
		report.Workloads = append(report.Workloads, Workload{Name: name, Epochs: epochs})
	}
	return report, nil
}

// readEpochs reads a workload's files once for each epoch.
func (c *Config) readEpochs(ctx context.Context, workload string, files fileSet) (epochs []Epoch, err error) {
	for n := 1; n <= c.Epochs; n++ {
		e, err := c.readEpoch(ctx, workload, files, n)
		if err != nil {
			return nil, err
		}
		epochs = append(epochs, e)
	}
	return epochs, nil
}

// adopt takes the layout and the default workloads from a prepared dataset.
func (c *Config) adopt(m *Manifest) error {
	if !m.Complete {
		return fmt.Errorf("the dataset in %s is incomplete; finish it with --prepare %s", c.Dir, m.flags())
	}
	if c.LayoutSet && c.Layout != m.Layout {
		return fmt.Errorf("%s was prepared with %v; omit these flags", c.Dir, m.Layout)
	}
	c.Layout = m.Layout
	if len(c.Workloads) == 0 {
		c.Workloads = slices.Clone(m.Workloads)
		if c.CheckpointDir != "" {
			c.Workloads = append(c.Workloads, checkpointWorkload)
		}
	}
	for _, w := range c.Workloads {
		if w != checkpointWorkload && !slices.Contains(m.Workloads, w) {
			return fmt.Errorf("%s was prepared without the workload %q", c.Dir, w)
		}
	}
	return c.validate()
}
