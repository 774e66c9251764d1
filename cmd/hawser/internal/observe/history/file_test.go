package history

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

const golden = "../../../../../testdata/golden/v8/" + FileName

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type activity struct{ points []monitor.Point }

func (a *activity) Points() []monitor.Point              { return a.points }
func (a *activity) RestorePoints(points []monitor.Point) { a.points = points }

func newFile(dir string, space *Space) (*File, *strings.Builder) {
	log := new(strings.Builder)
	return &File{
		Dir: dir, Space: space, Activity: new(activity), Enabled: func() bool { return true },
		Timeout: testtier.Guard, Logger: slog.New(slog.NewTextHandler(log, nil)),
	}, log
}

// startAndStop runs a file as a node does that stops at once.
func startAndStop(f *File) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	f.Run(ctx)
}

// TestRestart saves two days of growth, and loads them after a stop during which the files have grown, too.
// Whatever the time of day has done, the growth rate must stay the same, or there must be no forecast.
func TestRestart(t *testing.T) {
	for _, jump := range []time.Duration{0, -1000 * Day, 3 * Day, 10 * Day, 1000 * Day} {
		synctest.Test(t, func(t *testing.T) {
			s, dir := newSite(), t.TempDir()
			s.run(48, 1)
			f, _ := newFile(dir, s.space)
			startAndStop(f)
			c, err := read(f.path())
			must(t, err)
			c.Saved = c.Saved.Add(-jump)
			must(t, write(f.path(), c))

			s.run(2, 26)
			s.space = NewSpace()
			s.record() // before the file is loaded
			f, _ = newFile(dir, s.space)
			must(t, f.load())
			s.run(1, 1)
			if jump < week {
				s.want(t, 24, 399.0/24, 49*time.Hour)
			} else if got := s.trend.Forecast(); got.Known {
				t.Errorf("after a jump of %v: got %+v, want no forecast", jump, got)
			}
			if !slices.IsSortedFunc(s.trend.Samples, func(a, b Sample) int { return int(a.At - b.At) }) {
				t.Errorf("after a jump of %v, the samples are out of order", jump)
			}
		})
	}
}

// TestSavesWhileRunning checks that a node writes no file until it may, and then does so without being stopped.
func TestSavesWhileRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newFile(t.TempDir(), newSite().space)
		enabled := time.Now().Add(saveEvery * 3 / 2)
		f.Enabled = func() bool { return time.Now().After(enabled) }
		ctx, cancel := context.WithCancel(t.Context())
		go f.Run(ctx)
		for _, want := range []bool{false, true} {
			time.Sleep(saveEvery + time.Second)
			if _, err := read(f.path()); (err == nil) != want {
				t.Errorf("got %v, want a file: %v", err, want)
			}
		}
		cancel()
		synctest.Wait()
	})
}

func unzip(t *testing.T, path string) string {
	t.Helper()
	zipped, err := os.ReadFile(path)
	must(t, err)
	r, err := gzip.NewReader(bytes.NewReader(zipped))
	must(t, err)
	text, err := io.ReadAll(r)
	must(t, err)
	return string(text)
}

// TestGoldenFile reads the stored format, and writes it again without a change.
func TestGoldenFile(t *testing.T) {
	c, err := read(golden)
	must(t, err)
	again := t.TempDir() + "/again"
	must(t, write(again, c))
	if got, want := unzip(t, again), unzip(t, golden); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestDamagedFile starts with files that are empty, cut, altered, too large or of a later format. Each must
// cost one warning and the history, and be replaced by a good file.
func TestDamagedFile(t *testing.T) {
	good, err := os.ReadFile(golden)
	must(t, err)
	altered := slices.Clone(good)
	altered[len(altered)-5]++ // in the checksum
	zipped := func(text string) []byte {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := io.WriteString(w, text)
		must(t, errors.Join(err, w.Close()))
		return b.Bytes()
	}
	text := unzip(t, golden)
	later := strings.Replace(text, `"version":1`, `"version":2`, 1)
	for i, damaged := range [][]byte{{}, good[:len(good)/2], altered, zipped(strings.Repeat(" ", maxJSONBytes) + text), zipped(later)} {
		f, log := newFile(t.TempDir(), NewSpace())
		must(t, os.WriteFile(f.path(), damaged, 0o600))
		startAndStop(f)
		c, err := read(f.path())
		if err != nil || len(c.Activity) > 0 || strings.Count(log.String(), "failed to") != 1 {
			t.Errorf("file %d: got %+v, %v, and the log %q", i, c, err, log)
		}
	}
}

// TestFailingSave makes each save fail. The earlier file must stay, and the failure must be logged once.
func TestFailingSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, log := newFile(t.TempDir(), newSite().space)
		must(t, f.save())
		must(t, os.Mkdir(f.path()+".new", 0o700))
		ctx, cancel := context.WithTimeout(t.Context(), 5*saveEvery)
		defer cancel()
		f.Run(ctx)
		if c, err := read(f.path()); err != nil || len(c.Space) != 1 || strings.Count(log.String(), "failed to save") != 1 {
			t.Errorf("got %+v, %v, and the log %q", c, err, log)
		}
	})
}

// TestHangingDisk lets a pipe block the loading, and then the saving. The node must still record and stop,
// and save again once the call has returned.
func TestHangingDisk(t *testing.T) {
	for _, suffix := range []string{"", ".new"} {
		s := newSite()
		f, log := newFile(t.TempDir(), s.space)
		f.Timeout = 10 * time.Millisecond
		must(t, syscall.Mkfifo(f.path()+suffix, 0o600))
		startAndStop(f)
		s.record()
		if !strings.Contains(log.String(), wait.ErrHung.Error()) {
			t.Errorf("the log does not name the hang: %q", log)
		}
		testtier.Retry(t, "the blocked call ends", func() error {
			if pipe, err := os.OpenFile(f.path()+suffix, os.O_RDWR, 0); err == nil {
				pipe.Close()
			}
			if err := f.flight.Do(time.Second, func() error { return nil }); errors.Is(err, wait.ErrHung) {
				return err
			}
			return nil
		})
		must(t, os.RemoveAll(f.path()))
		must(t, os.RemoveAll(f.path()+".new"))
		f.Timeout = testtier.Guard
		startAndStop(f)
		if _, err := read(f.path()); err != nil {
			t.Errorf("nothing is saved after the hang: %v", err)
		}
	}
}
