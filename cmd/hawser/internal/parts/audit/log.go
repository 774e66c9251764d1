// Package audit keeps a node's durable, size-limited log of administrative changes.
package audit

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	maxFileSize = 8 << 20
	keepFiles   = 4 // including the current one
)

// An Outcome is the state of a change.
type Outcome string

// The outcomes. A change that stays Started is running or was interrupted.
const (
	Started   Outcome = "started"
	Succeeded Outcome = "succeeded"
	Failed    Outcome = "failed"
)

// An Entry is one line of the log. A change has two with the same ID: before and after it runs.
type Entry struct {
	Time    time.Time       `json:"time"`
	ID      string          `json:"id"`
	Caller  *Caller         `json:"caller"` // nil: unknown
	Action  string          `json:"action"`
	Request json.RawMessage `json:"request,omitempty"`
	Outcome Outcome         `json:"outcome"`
	Error   string          `json:"error,omitempty"`
}

// A Log appends to audit.log in a data directory, whose lock the process must hold.
// It is safe for concurrent use.
type Log struct {
	dir      string
	fallback *slog.Logger
	events   *slog.Logger               // may be nil
	name     func(action string) string // see NameActions
	maxSize  int64
	patience time.Duration // for one append
	appends  wait.Flight
	missed   atomic.Int64 // entries that have gone to fallback since the last append
}

// New returns the log in dir. Entries that cannot be written go to fallback: a full,
// failed or hung disk must not block the commands that repair it.
func New(dir string, fallback *slog.Logger) *Log {
	return &Log{dir: dir, fallback: fallback, maxSize: maxFileSize, patience: wait.LogPatience}
}

// Record logs a change durably, runs it, logs its outcome and returns its error.
// request is JSON, or empty. Secrets are removed from it, from a URL query in action
// and from the logged error.
func (l *Log) Record(caller *Caller, action string, request []byte, change func() error) error {
	var r redactor
	e := Entry{ID: rand.Text()[:12], Caller: caller, Action: r.action(action), Request: r.request(request), Outcome: Started}
	l.write(e)
	err := change()
	e.Outcome = Succeeded
	if err != nil {
		e.Outcome, e.Error = Failed, truncate(r.text(err.Error()), maxText)
	}
	l.write(e)
	l.emit(e)
	return err
}

func (l *Log) write(e Entry) {
	e.Time = time.Now().UTC()
	encoded, err := json.Marshal(e)
	line := Printable(string(encoded))
	if err == nil {
		err = l.appends.DoInTurn(l.patience, func() error { return l.appendAfterGap(line + "\n") })
	}
	if err != nil {
		l.missed.Add(1)
		l.fallback.Error("failed to write the audit log", "err", err, "entry", line)
	}
}

// appendAfterGap appends a line, after an entry that counts those that the log has missed.
func (l *Log) appendAfterGap(line string) error {
	missed := l.missed.Load()
	if missed > 0 {
		gap, _ := json.Marshal(Entry{ // it has no raw JSON, which could be invalid
			Time: time.Now().UTC(), ID: rand.Text()[:12], Action: "gap", Outcome: Failed,
			Error: fmt.Sprintf("%d earlier entries may be only in the server log", missed),
		})
		line = string(gap) + "\n" + line
	}
	err := l.append(line)
	if err == nil {
		l.missed.Add(-missed)
	}
	return err
}

func (l *Log) append(line string) (err error) {
	if err := l.rotate(int64(len(line)) + 1); err != nil {
		return err
	}
	f, err := os.OpenFile(fileName(l.dir, 0), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	last := []byte{'\n'}
	if info.Size() == 0 {
		err = fsync.Dir(l.dir)
	} else {
		_, err = f.ReadAt(last, info.Size()-1)
	}
	if err != nil {
		return err
	}
	if last[0] != '\n' {
		line = "\n" + line // a torn write must not damage this entry too
	}
	if _, err := f.WriteString(line); err != nil {
		return err
	}
	return f.Sync()
}

// rotate retires the current file if n more bytes do not fit.
func (l *Log) rotate(n int64) error {
	if info, err := os.Stat(fileName(l.dir, 0)); err != nil || info.Size()+n <= l.maxSize {
		return nil // opening the file reports any lasting error
	}
	for age := keepFiles - 1; age > 0; age-- {
		if err := os.Rename(fileName(l.dir, age-1), fileName(l.dir, age)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func fileName(dir string, age int) string {
	if age == 0 {
		return filepath.Join(dir, "audit.log")
	}
	return filepath.Join(dir, fmt.Sprint("audit.log.", age))
}

// MayHaveDropped reports whether the log in dir has all its files, so that older changes may have been deleted.
func MayHaveDropped(dir string) bool {
	_, err := os.Stat(fileName(dir, keepFiles-1))
	return err == nil
}

// Read returns the changes logged in dir, oldest first, each with its start time and
// outcome, and the number of corrupt lines that it skipped. It needs no lock.
func Read(dir string) (changes []Entry, corrupt int, err error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, 0, err
	}
	changes = []Entry{}
	index := map[string]int{}
	for age := keepFiles - 1; age >= 0; age-- {
		data, err := os.ReadFile(fileName(dir, age))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, 0, err
		}
		for line := range bytes.Lines(data) {
			var e Entry
			if json.Unmarshal(line, &e) != nil || e.ID == "" {
				corrupt++
			} else if i, ok := index[e.ID]; ok {
				changes[i].Outcome, changes[i].Error = e.Outcome, e.Error
			} else {
				index[e.ID] = len(changes)
				changes = append(changes, e)
			}
		}
	}
	return changes, corrupt, nil
}
