package history

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// FileName is the file in node.data. It is JSON, and gzip gives it a checksum.
	FileName      = "history.json.gz"
	formatVersion = 1
	maxJSONBytes  = 4 << 20 // over twice what the longest history takes
	saveEvery     = 10 * time.Minute
)

// contents is the format of the file.
type contents struct {
	Version  int             `json:"version"`
	Saved    time.Time       `json:"saved"`
	SavedAt  time.Duration   `json:"saved_at_ns"` // the same moment, as in Sample.At
	Space    []Trend         `json:"space"`
	Activity []monitor.Point `json:"activity"`
}

// Activity is the part of a monitor.Monitor that has the node's last hour.
type Activity interface {
	Points() []monitor.Point
	RestorePoints([]monitor.Point)
}

// A File keeps a node's history through a restart. Any fault of the file costs only history.
type File struct {
	Dir      string // node.data, whose lock the caller holds
	Space    *Space
	Activity Activity
	Enabled  func() bool   // nothing is written while it returns false
	Timeout  time.Duration // the longest wait for the disk
	Logger   *slog.Logger

	flight wait.Flight // also keeps a save from replacing a file that is still being loaded
}

// Run loads the file, and then saves it at intervals and when ctx ends.
func (f *File) Run(ctx context.Context) {
	if err := f.flight.Do(f.Timeout, f.load); err != nil {
		f.Logger.Warn("failed to load the history of the web page; continuing without it", "file", f.path(), "err", err)
	}
	failing := false
	for running := true; running; {
		running = wait.Sleep(ctx, saveEvery)
		if !f.Enabled() {
			continue
		}
		err := f.flight.Do(f.Timeout, f.save)
		if err != nil && !failing {
			f.Logger.Warn("failed to save the history of the web page", "file", f.path(), "err", err)
		}
		failing = err != nil
	}
}

func (f *File) path() string { return filepath.Join(f.Dir, FileName) }

func (f *File) load() error {
	c, err := read(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	f.Space.restore(c.Space, c.SavedAt, time.Since(c.Saved))
	f.Activity.RestorePoints(c.Activity)
	return nil
}

func read(path string) (c contents, _ error) {
	file, err := os.Open(path)
	if err != nil {
		return c, err
	}
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		return c, err
	}
	text, err := io.ReadAll(io.LimitReader(unzipped, maxJSONBytes)) // the end of the stream verifies the checksum
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return c, err
	}
	if c.Version != formatVersion {
		return c, fmt.Errorf("its format %d is unknown", c.Version)
	}
	return c, nil
}

func (f *File) save() error {
	c := contents{Version: formatVersion, Saved: time.Now().UTC(), Activity: f.Activity.Points()}
	c.Space, c.SavedAt = f.Space.snapshot()
	return write(f.path(), c)
}

// write replaces the file. Its temporary file has a fixed name, so that crashes leave at most one.
func write(path string, c contents) error {
	var zipped bytes.Buffer
	zipper := gzip.NewWriter(&zipped)
	if err := errors.Join(json.NewEncoder(zipper).Encode(c), zipper.Close()); err != nil {
		return err
	}
	temp := path + ".new"
	file, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	_, err = zipped.WriteTo(file)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(temp) // frees its space on a full disk
		return err
	}
	return os.Rename(temp, path)
}
