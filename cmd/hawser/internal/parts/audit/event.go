package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/parse"
)

// ChangeFailed is the message of the event for a change that has failed. Earlier releases have saved it too, so it never changes.
const ChangeFailed = "administrative change failed"

// WithEvents makes l also emit each finished change as an event, and returns l.
// Call it before Record.
func (l *Log) WithEvents(to *slog.Logger) *Log {
	l.events = to
	return l
}

// NameActions sets the function that turns an action, without its query, into words.
// Call it before Record.
func (l *Log) NameActions(name func(action string) string) { l.name = name }

// Describe returns a change in words, such as "set quota: path=/main size=10GiB". nameOf is the
// function of NameActions, or nil.
func (e Entry) Describe(nameOf func(action string) string) string {
	name, query, _ := strings.Cut(e.Action, "?")
	if nameOf != nil {
		name = nameOf(name)
	}
	var settings []string
	parameters, _ := url.ParseQuery(query)
	for _, key := range slices.Sorted(maps.Keys(parameters)) {
		settings = appendSettings(settings, key, parameters.Get(key))
	}
	var request any
	d := json.NewDecoder(bytes.NewReader(e.Request))
	if d.UseNumber(); d.Decode(&request) == nil {
		settings = appendSettings(settings, "", request)
	}
	if len(settings) == 0 {
		return name
	}
	return name + ": " + strings.Join(settings, " ")
}

// appendSettings flattens a JSON value into KEY=VALUE pairs in the units that users write.
// It omits empty strings and false.
func appendSettings(list []string, key string, value any) []string {
	switch v := value.(type) {
	case map[string]any:
		for _, inner := range slices.Sorted(maps.Keys(v)) {
			list = appendSettings(list, inner, v[inner])
		}
		return list
	case []any:
		for _, item := range v {
			list = appendSettings(list, key, item)
		}
		return list
	case json.Number:
		n, err := v.Int64()
		if name, isDuration := strings.CutSuffix(key, "_ns"); isDuration && err == nil {
			key, value = name, parse.FormatDuration(time.Duration(n))
		} else if (strings.HasSuffix(key, "size") || key == "rate") && err == nil {
			value = conf.Size(n)
		} else if key == "mode" && err == nil {
			value = fmt.Sprintf("%04o", n)
		}
	}
	if value == nil || value == "" || value == false {
		return list
	}
	return append(list, fmt.Sprintf("%s=%v", key, value))
}

func (l *Log) emit(e Entry) {
	if l.events == nil || e.Caller == nil { // a relayed change is an event where its caller is known
		return
	}
	var request struct {
		DryRun bool `json:"dry_run"`
	}
	if json.Unmarshal(e.Request, &request) == nil && request.DryRun { // it has changed nothing
		return
	}
	kind := event.Admin
	_, route, _ := strings.Cut(e.Action, " /v1/")
	for _, k := range []event.Kind{event.Snapshot, event.Quota} {
		if strings.HasPrefix(route, string(k)) {
			kind = k
		}
	}
	log := l.events.With(kind.Attr(), event.Change, e.Describe(l.name), "action", e.Action, "uid", e.Caller.UID)
	if e.Caller.Token != "" {
		log = log.With("token", e.Caller.Token)
	}
	if len(e.Request) > 0 {
		log = log.With("request", string(e.Request))
	}
	if e.Outcome == Failed {
		log.Info(ChangeFailed, "err", e.Error)
	} else {
		log.Info("administrative change")
	}
}
