package trainbench

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/erofsimage"
	"github.com/hawserfs/hawser/tools/bench"
)

func smallConfig(t *testing.T) Config {
	c := Default()
	c.Dir, c.Epochs, c.Compute, c.CheckpointSize = t.TempDir(), 2, time.Microsecond, chunkSize+5
	c.Layout = Layout{Files: 12, SampleSize: 1000, Shards: 2, ShardSize: 4500, Depth: 3}
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

// cancelAt returns a context that is canceled when the pass with the given label starts.
func cancelAt(t *testing.T, c *Config, label string) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	c.Progress = func(p bench.Progress) {
		if strings.HasPrefix(p.What, label) {
			cancel()
		}
	}
	return ctx
}

func TestRunRemovesOnlyItsFiles(t *testing.T) {
	c := smallConfig(t)
	must(t, os.WriteFile(filepath.Join(c.Dir, "files"), nil, 0o600))
	r, err := Run(t.Context(), c)
	must(t, err)
	got := map[string]uint64{}
	for _, w := range r.Workloads {
		for _, e := range w.Epochs {
			got[w.Name] += e.Samples
		}
	}
	if want := map[string]uint64{"files": 24, "shards": 20, "tree": 24, "checkpoint-write": 4, "checkpoint-read": 4}; !maps.Equal(got, want) {
		t.Errorf("got samples %v, want %v", got, want)
	}
	_, err = Prepare(t.Context(), c)
	wantError(t, err, "is not empty")

	c.Batch, c.Compute = 1, time.Hour
	ctx := cancelAt(t, &c, "files: epoch")
	if _, err := Run(ctx, c); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want cancellation", err)
	}
	if left, _ := os.ReadDir(c.Dir); len(left) != 1 || left[0].Name() != "files" {
		t.Errorf("got entries %v, want only the user's file", left)
	}
}

func TestPreparedDataset(t *testing.T) {
	c, reader := smallConfig(t), Default()
	reader.Dir, reader.Compute = c.Dir, 0
	ctx := cancelAt(t, &c, "tree")
	_, err := Prepare(ctx, c)
	wantError(t, err, "canceled")
	_, err = Run(t.Context(), reader)
	wantError(t, err, "is incomplete")
	_, err = Prepare(t.Context(), reader)
	wantError(t, err, "--files 12")

	files, old := c.fileSet(c.Dir, filesWorkload), time.Unix(1000, 0)
	must(t, os.Chtimes(files.path(0), old, old))
	must(t, os.Truncate(files.path(1), 10))
	_, err = Prepare(t.Context(), c)
	must(t, err)
	must(t, os.Chtimes(c.Dir, old, old))
	r, err := Run(t.Context(), reader)
	must(t, err)
	if r.Config.Layout != c.Layout || len(r.Workloads) != 3 {
		t.Errorf("got %+v, want three workloads with the prepared layout", r)
	}
	for _, path := range []string{files.path(0), c.Dir} {
		if info, err := os.Stat(path); err != nil || !info.ModTime().Equal(old) {
			t.Errorf("%s was modified (%v)", path, err)
		}
	}

	must(t, files.write(t.Context(), 2, files.path(1)))
	_, err = Run(t.Context(), reader)
	wantError(t, err, "1.bin has wrong data")
	reader.LayoutSet = true
	_, err = Run(t.Context(), reader)
	wantError(t, err, "omit these flags")
}

func TestUtilization(t *testing.T) {
	// Three steps of two samples and 1 s each.
	for perSample, want := range map[time.Duration]float64{0: 100, time.Second / 2: 100, time.Second: 60} {
		synctest.Test(t, func(t *testing.T) {
			a := startAccelerators(t.Context(), 2, time.Second)
			for range 6 {
				time.Sleep(perSample)
				a.feed()
			}
			if got := *a.finish(); got != want {
				t.Errorf("%v per sample: got %v%%, want %v%%", perSample, got, want)
			}
		})
	}
}

func TestParseCalls(t *testing.T) {
	const stats = `device auto mounted on /my\040data with fstype autofs
device s:/ mounted on /my\040data with fstype nfs4 statvers=1.1
	age:	9
	per-op statistics
	        READ: 1 1 0 0 0 0 0 0 0

device s:/main mounted on /my\040data/main with fstype nfs4 statvers=1.1
	per-op statistics
	        READ: 7 8 0 0 0 0 0 0 0
	 OPEN_NOATTR: 3 3 0 0 0 0 0 0 0

no device mounted on /my\040data/tmp with fstype tmpfs
device root mounted on / with fstype ext4
`
	for dir, want := range map[string]map[string]uint64{
		"/my data/main":  {"READ": 7, "OPEN_NOATTR": 3},
		"/my data/main2": {"READ": 1},
		"/my data/tmp/x": nil,
		"/home":          nil,
	} {
		if got := parseCalls(stats, dir); !maps.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("%s: got %v, want %v", dir, got, want)
		}
	}
}

// TestPrepareImages checks that preparing the image workload resumes, replaces damaged images, and
// leaves only the images. TestImageCalls in tools/systest mounts them.
func TestPrepareImages(t *testing.T) {
	c := smallConfig(t)
	c.Workloads = []string{imageWorkload}
	ctx := cancelAt(t, &c, "image: writing 1 image")
	_, err := Prepare(ctx, c)
	wantError(t, err, "canceled")
	c.Progress = nil
	images := filepath.Join(c.Dir, imageWorkload)
	for range 2 {
		_, err = Prepare(t.Context(), c)
		must(t, err)
		index, err := erofsimage.ReadIndex(images)
		must(t, err)
		if left, _ := os.ReadDir(c.Dir); index.Files != 12 || len(left) != 2 {
			t.Errorf("got %+v and the entries %v, want 12 files, and only the images and the manifest", index, left)
		}
		must(t, os.Truncate(filepath.Join(images, index.Images[0].Name), 10))
	}
}
