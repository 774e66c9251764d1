package eventlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/internal/wait"
)

// FileName is the name of the saved events in a data directory.
const FileName = "events.log"

// rewriteAfter is the number of appended events after which the file is compacted.
const rewriteAfter = 5 * Keep

// A File saves a Log as events.log, one JSON object per line. Appends are not synced: they
// would compete with the Raft log, and other nodes have copies.
type File struct {
	log     *Log
	path    string
	enabled func() bool
	logger  *slog.Logger

	saves wait.Flight

	appendable int // events until the next rewrite
	failing    bool
}

// Load adds the events saved in dir, skipping corrupt lines. The caller must hold the
// directory's lock. The File writes nothing unless enabled returns true.
func (l *Log) Load(dir string, enabled func() bool, logger *slog.Logger) *File {
	f := &File{log: l, path: filepath.Join(dir, FileName), enabled: enabled, logger: logger}
	data, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("failed to read the event log; continuing without the earlier events", "err", err)
	}
	for line := range bytes.Lines(data) {
		var e Event
		if json.Unmarshal(line, &e) == nil {
			l.Add(e)
		}
	}
	return f
}

// Run saves events as they arrive, and once more when ctx ends. It then returns even if the disk hangs.
func (f *File) Run(ctx context.Context) {
	for done := false; !done; {
		select {
		case <-f.log.unsaved.ready:
		case <-ctx.Done():
			done = true
		}
		err := f.saves.DoInTurn(wait.LogPatience, f.save)
		if err != nil && !f.failing {
			f.logger.Warn("failed to save the event log; will retry with the next event", "err", err)
		}
		f.failing = err != nil
	}
}

// save rewrites the file the first time and after a failure, which removes any torn line.
func (f *File) save() (err error) {
	if !f.enabled() {
		return nil
	}
	events := f.log.take(&f.log.unsaved)
	if len(events) < min(f.appendable, Keep) { // a full backlog has dropped events
		f.appendable, err = f.appendable-len(events), write(f.path, os.O_APPEND, events)
	} else {
		f.appendable, err = rewriteAfter, f.rewrite()
	}
	if err != nil {
		f.appendable = 0
	}
	return err
}

func (f *File) rewrite() error {
	temp := f.path + ".new"
	if err := write(temp, os.O_CREATE|os.O_TRUNC|os.O_SYNC, f.log.Query(Query{Limit: math.MaxInt}).Events); err != nil {
		_ = os.Remove(temp) // frees its space on a full disk
		return err
	}
	return os.Rename(temp, f.path)
}

func write(path string, flags int, events []Event) error {
	var lines bytes.Buffer
	for _, e := range events {
		if err := json.NewEncoder(&lines).Encode(e); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(path, os.O_WRONLY|flags, 0o600)
	if err != nil {
		return err
	}
	_, err = lines.WriteTo(file)
	return errors.Join(err, file.Close())
}
