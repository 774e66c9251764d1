// Package logging writes the program's logs and final error. When the output is
// the systemd journal, each line gets a syslog priority prefix (sd-daemon(3)).
//
// Nothing that serves or fails over may wait for the reader of the log, so records pass through a
// bounded queue (queue.go).
//
// # Rare cases
//
// If nothing reads the log, a server that stops waits about a second for its last lines. A server that
// crashes does not exit until its stack trace has been read, and its floating addresses move as those of
// a frozen node do.
package logging

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"log/syslog"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/fatal"
	"github.com/hawserfs/hawser/internal/problem"
)

// A Log is a logger that never waits for its output, except for a record that package fatal marks.
type Log struct {
	*slog.Logger
	level   slog.LevelVar
	queue   queue
	journal bool
}

// New returns a Log that writes to out. c must have been validated. The process must call Finish before it ends.
func New(c conf.Log, out io.Writer) *Log {
	l := &Log{journal: isJournal(out)}
	l.queue.out = out
	l.queue.resumed = func(dropped uint64) { l.Warn("some lines are missing from this log", "lines", dropped) }
	l.SetLevel(c.Level)
	h := newHandler(c.Format, &l.level, &l.queue)
	if l.journal {
		w := &journalWriter{out: &l.queue}
		h = journalHandler{newHandler(c.Format, &l.level, w), w}
	}
	l.Logger = slog.New(flushingHandler{h, &l.queue})
	return l
}

// SetLevel changes log.level to a name that has been validated.
func (l *Log) SetLevel(name string) { _ = l.level.UnmarshalText([]byte(name)) }

// Dropped counts the records that were not written. A nil Log has none.
func (l *Log) Dropped() uint64 {
	if l == nil {
		return 0
	}
	return l.queue.droppedRecords()
}

// Recent returns the latest lines of this process. A nil Log has none.
func (l *Log) Recent() []byte {
	if l == nil {
		return nil
	}
	return l.queue.recent.Lines()
}

// Journaled reports whether the output is the systemd journal. That of a nil Log is not.
func (l *Log) Journaled() bool { return l != nil && l.journal }

// Problems reports an output that is blocked, or that has recently lost records. A nil Log has none.
func (l *Log) Problems(self cluster.NodeID) (list problem.List) {
	if l == nil {
		return nil
	}
	if trouble := l.queue.trouble(); trouble != "" {
		list.Add(problem.LogBlocked, string(self), "the log of node %s is incomplete: %s", self, trouble)
	}
	return list
}

// Flush waits for a bounded time until the queued records are written.
func (l *Log) Flush() { l.queue.flush() }

// Finish flushes the log at the end of the process. It wraps err, if there is one, so that PrintError
// does not wait without a bound either.
func (l *Log) Finish(err error) error {
	l.Flush()
	if err == nil {
		return nil
	}
	return finalError{err, l}
}

// A finalError ends a process that has a Log.
type finalError struct {
	error
	log *Log
}

func (e finalError) Unwrap() error { return e.error }

// PrintError writes the error that ends the program to out, or to the Log whose Finish returned it.
func PrintError(out io.Writer, err error) {
	journal := isJournal(out)
	if final, ok := errors.AsType[finalError](err); ok {
		out, journal = &final.log.queue, final.log.journal
		defer final.log.Flush()
	}
	if journal {
		out = &journalWriter{out: out, priority: syslog.LOG_ERR}
	}
	// An error of the system can include a file's name, whose newline must not begin a line like any other.
	fmt.Fprintln(out, "hawser:", strings.ReplaceAll(bytename.Printable(err.Error()), "\n", "\n  "))
}

// A flushingHandler flushes the queue after a record that package fatal marks.
type flushingHandler struct {
	slog.Handler
	queue *queue
}

// Handle implements slog.Handler.
func (h flushingHandler) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if fatal.Is(ctx) {
		h.queue.flush()
	}
	return err
}

// WithAttrs implements slog.Handler.
func (h flushingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return flushingHandler{h.Handler.WithAttrs(attrs), h.queue}
}

// WithGroup implements slog.Handler.
func (h flushingHandler) WithGroup(name string) slog.Handler {
	return flushingHandler{h.Handler.WithGroup(name), h.queue}
}

func newHandler(format string, level slog.Leveler, w io.Writer) slog.Handler {
	o := &slog.HandlerOptions{Level: level}
	if format == "json" {
		o.ReplaceAttr = bytename.QuoteAttr
		return slog.NewJSONHandler(w, o)
	}
	return slog.NewTextHandler(w, o)
}

// isJournal reports whether out is the stream that JOURNAL_STREAM identifies. The
// variable alone proves nothing: processes with redirected output inherit it.
func isJournal(out io.Writer) bool {
	f, isFile := out.(*os.File)
	if !isFile {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

// A journalWriter prefixes each line with a priority.
type journalWriter struct {
	mu       sync.Mutex // held from setting priority until the record is written
	priority syslog.Priority
	out      io.Writer
}

// Write takes whole lines. It issues one write, because the watchdog process shares the stream.
func (w *journalWriter) Write(p []byte) (int, error) {
	var prefixed []byte
	for line := range bytes.Lines(p) {
		prefixed = fmt.Appendf(prefixed, "<%d>%s", w.priority, line)
	}
	if _, err := w.out.Write(prefixed); err != nil {
		return 0, err
	}
	return len(p), nil
}

// A journalHandler passes each record's level to the writer of the wrapped Handler.
type journalHandler struct {
	slog.Handler
	w *journalWriter
}

// Handle implements slog.Handler.
func (h journalHandler) Handle(ctx context.Context, r slog.Record) error {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	h.w.priority = priority(r.Level)
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h journalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return journalHandler{h.Handler.WithAttrs(attrs), h.w}
}

// WithGroup implements slog.Handler.
func (h journalHandler) WithGroup(name string) slog.Handler {
	return journalHandler{h.Handler.WithGroup(name), h.w}
}

func priority(level slog.Level) syslog.Priority {
	switch {
	case level >= slog.LevelError:
		return syslog.LOG_ERR
	case level >= slog.LevelWarn:
		return syslog.LOG_WARNING
	case level >= slog.LevelInfo:
		return syslog.LOG_INFO
	}
	return syslog.LOG_DEBUG
}
