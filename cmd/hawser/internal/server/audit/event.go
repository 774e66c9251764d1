package audit

import (
	"log/slog"
	"strings"

	"github.com/hawserfs/hawser/internal/event"
)

// WithEvents makes l also emit each finished change as an event, and returns l.
// Call it before Record.
func (l *Log) WithEvents(to *slog.Logger) *Log {
	l.events = to
	return l
}

func (l *Log) emit(e Entry) {
	if l.events == nil || e.Caller == nil { // a relayed change is an event where its caller is known
		return
	}
	kind := event.Admin
	_, route, _ := strings.Cut(e.Action, " /v1/")
	for _, k := range []event.Kind{event.Snapshot, event.Quota} {
		if strings.HasPrefix(route, string(k)) {
			kind = k
		}
	}
	log := l.events.With(kind.Attr(), "action", e.Action, "uid", e.Caller.UID)
	if len(e.Request) > 0 {
		log = log.With("request", string(e.Request))
	}
	if e.Outcome == Failed {
		log.Info("administrative change failed", "err", e.Error)
	} else {
		log.Info("administrative change")
	}
}
