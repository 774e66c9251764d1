package eventlog

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/event"
)

// These limits, in bytes, make Keep events fit into a peer message.
const (
	maxValue  = 1024
	maxFields = 2048 // as JSON
)

// Tee returns a logger that writes to next, and records events whatever next's level is.
func (l *Log) Tee(next *slog.Logger) *slog.Logger {
	return slog.New(handler{log: l, next: next.Handler()})
}

type handler struct {
	log   *Log
	next  slog.Handler
	attrs []slog.Attr
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo || h.next.Enabled(ctx, level)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.log, h.next.WithAttrs(attrs), slices.Concat(h.attrs, attrs)}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.log, h.next.WithGroup(name), h.attrs}
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	attrs := slices.AppendSeq(slices.Clone(h.attrs), r.Attrs)
	if i := slices.IndexFunc(attrs, func(a slog.Attr) bool { return a.Key == event.Key }); i >= 0 && r.Level >= slog.LevelInfo {
		e := Event{Time: r.Time.UTC(), Level: strings.ToLower(r.Level.String()), Kind: event.Kind(attrs[i].Value.String()), Message: shorten(r.Message, maxValue)}
		e.Fields = h.fields(slices.Delete(attrs, i, i+1))
		h.log.record(e)
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

// fields converts attrs, and shortens the longest values until all fit.
func (h handler) fields(attrs []slog.Attr) []Field {
	for limit := maxValue; ; limit /= 2 {
		fields := []Field{}
		for _, a := range attrs {
			if value := a.Value.Resolve().String(); a.Key != "node" || value != string(h.log.self) {
				fields = append(fields, Field{a.Key, shorten(value, limit)})
			}
		}
		if encoded, _ := json.Marshal(fields); len(encoded) <= maxFields || limit == 0 { // strings always encode
			return fields
		}
	}
}

func shorten(s string, limit int) string {
	if s = bytename.Escape(s); len(s) > limit {
		return strings.ToValidUTF8(s[:limit], "") + "…"
	}
	return s
}
