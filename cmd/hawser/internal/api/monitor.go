package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/monitor"
	"github.com/hawserfs/hawser/internal/event"
)

// Monitoring is the part of a Backend that reports the cluster's activity and events.
type Monitoring interface {
	Monitor() *monitor.Monitor
}

// The limits of requests that specify none.
const (
	DefaultTopLimit   = 10
	DefaultEventLimit = 100
)

// MonitorRoutes adds the read-only routes of m to mux.
func MonitorRoutes(mux *http.ServeMux, m *monitor.Monitor) {
	mux.HandleFunc("GET /v1/top", func(w http.ResponseWriter, r *http.Request) {
		q := monitor.TopQuery{Sort: monitor.Order(cmp.Or(r.FormValue("sort"), string(monitor.ByLoad))), Limit: DefaultTopLimit}
		if err := parameter(r, "limit", &q.Limit, strconv.Atoi); err != nil {
			answer(w, nil, err)
			return
		}
		top, err := m.Top(r.Context(), q)
		answer(w, top, err)
	})
	mux.HandleFunc("GET /v1/clients", func(w http.ResponseWriter, r *http.Request) { answer(w, m.Clients(r.Context()), nil) })
	mux.HandleFunc("GET /v1/history", func(w http.ResponseWriter, r *http.Request) {
		var since time.Time
		if err := parameter(r, "since", &since, parseTime); err != nil {
			answer(w, nil, err)
			return
		}
		answer(w, m.History(r.Context(), since), nil)
	})
	mux.HandleFunc("GET /v1/events", func(w http.ResponseWriter, r *http.Request) {
		q := eventlog.Query{Limit: DefaultEventLimit}
		for _, kind := range r.URL.Query()["kind"] {
			q.Kinds = append(q.Kinds, event.Kind(kind))
		}
		err := errors.Join(parameter(r, "limit", &q.Limit, strconv.Atoi), parameter(r, "since", &q.Since, parseTime), parameter(r, "after", &q.After, parseCursor))
		if err != nil {
			answer(w, nil, err)
			return
		}
		events, err := m.Events(r.Context(), q)
		answer(w, events, err)
	})
}

// parameter parses a query parameter into v, if the request has it.
func parameter[T any](r *http.Request, name string, v *T, parse func(string) (T, error)) (err error) {
	if text := r.FormValue(name); text != "" {
		if *v, err = parse(text); err != nil {
			return cluster.EINVAL.Errorf("malformed parameter %s: %w", name, err)
		}
	}
	return nil
}

func parseTime(text string) (time.Time, error) { return time.Parse(time.RFC3339, text) }

func parseCursor(text string) (c eventlog.Cursor, err error) {
	err = json.Unmarshal([]byte(text), &c)
	return c, err
}

// Top returns the cluster's current activity.
func (c *Client) Top(ctx context.Context, q monitor.TopQuery) (top monitor.Top, err error) {
	query := url.Values{"sort": {string(q.Sort)}, "limit": {strconv.Itoa(q.Limit)}}
	err = c.do(ctx, http.MethodGet, "/v1/top?"+query.Encode(), nil, &top)
	return top, err
}

// Clients returns the cluster's NFS clients.
func (c *Client) Clients(ctx context.Context) (list monitor.Clients, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/clients", nil, &list)
	return list, err
}

// History returns each node's activity after since, for at most an hour.
func (c *Client) History(ctx context.Context, since time.Time) (h monitor.History, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/history?since="+since.UTC().Format(time.RFC3339Nano), nil, &h)
	return h, err
}

// Events returns the cluster's events.
func (c *Client) Events(ctx context.Context, q eventlog.Query) (events monitor.Events, err error) {
	after, _ := json.Marshal(q.After) // strings and numbers always encode
	query := url.Values{"since": {q.Since.UTC().Format(time.RFC3339Nano)}, "limit": {strconv.Itoa(q.Limit)}, "after": {string(after)}}
	for _, kind := range q.Kinds {
		query.Add("kind", string(kind))
	}
	err = c.do(ctx, http.MethodGet, "/v1/events?"+query.Encode(), nil, &events)
	return events, err
}
