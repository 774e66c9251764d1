package trainbench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/renameio/v2"
)

const (
	manifestName    = "hawser-bench.json"
	manifestVersion = 1
)

// A Manifest describes a prepared dataset.
type Manifest struct {
	Version int `json:"version"`
	Layout
	Workloads []string `json:"workloads"`
	Bytes     int64    `json:"bytes"`
	Complete  bool     `json:"complete"`
}

func (m *Manifest) flags() string {
	return fmt.Sprintf("--workloads %s %v", strings.Join(m.Workloads, ","), m.Layout)
}

// readManifest returns nil if dir has no manifest.
func readManifest(dir string) (*Manifest, error) {
	path := filepath.Join(dir, manifestName)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var m Manifest
	if json.Unmarshal(data, &m) != nil || m.Version != manifestVersion {
		return nil, fmt.Errorf("%s is corrupt or from a newer release; prepare a dataset in another directory", path)
	}
	return &m, nil
}

func (m *Manifest) write(dir string) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return renameio.WriteFile(filepath.Join(dir, manifestName), data, 0o666, renameio.WithTempDir(dir))
}

// Prepare writes a dataset for later runs to cfg.Dir, which must be new or empty.
// Called again with the same settings, it writes only missing and damaged files.
func Prepare(ctx context.Context, cfg Config) (*Manifest, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	m := &Manifest{Version: manifestVersion, Layout: cfg.Layout}
	if len(cfg.Workloads) == 0 {
		cfg.Workloads = defaultWorkloads
	}
	for _, w := range allWorkloads {
		if w != checkpointWorkload && slices.Contains(cfg.Workloads, w) {
			m.Workloads = append(m.Workloads, w)
		}
	}
	if len(m.Workloads) == 0 {
		return nil, errors.New("the checkpoint workload has no dataset to prepare")
	}
	if err := os.MkdirAll(cfg.Dir, 0o777); err != nil {
		return nil, err
	}
	old, err := readManifest(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if old == nil {
		if entries, err := os.ReadDir(cfg.Dir); err != nil {
			return nil, err
		} else if len(entries) > 0 {
			return nil, fmt.Errorf("%s is not empty; prepare the dataset in a new directory", cfg.Dir)
		}
		if err := m.write(cfg.Dir); err != nil {
			return nil, err
		}
	} else if old.flags() != m.flags() {
		return nil, fmt.Errorf("%s was prepared with %s; repeat these flags or use a new directory", cfg.Dir, old.flags())
	}
	for _, w := range m.Workloads {
		if err := cfg.writeDataset(ctx, cfg.Dir, w, old != nil); err != nil {
			return nil, err
		}
		files := cfg.fileSet(cfg.Dir, w)
		m.Bytes += int64(files.count) * files.size
	}
	m.Complete = true
	return m, m.write(cfg.Dir)
}

// writeDataset writes a workload's dataset under root. With resume, it continues an earlier call.
func (c *Config) writeDataset(ctx context.Context, root, workload string, resume bool) error {
	if workload == imageWorkload {
		return c.writeImages(ctx, root)
	}
	return c.populate(ctx, workload, c.fileSet(root, workload), resume)
}

// populate writes a workload's files. With resume, it keeps those that are intact.
func (c *Config) populate(ctx context.Context, workload string, files fileSet, resume bool) error {
	p := pass{label: workload + ": writing the dataset", files: files, jobs: c.Jobs, progress: c.Progress}
	_, err := p.run(ctx, func(ctx context.Context, w *worker, i int) error {
		if resume && (files.read(i, w.buf, false, ctx.Err) == nil || ctx.Err() != nil) {
			return ctx.Err()
		}
		path := files.path(i)
		if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
			return err
		}
		return files.write(ctx, i, path)
	})
	return err
}
