package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/event"
)

// A direct transport calls a handler without a connection.
type direct struct{ http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.Body == nil {
		r.Body = http.NoBody
	}
	d.ServeHTTP(w, r)
	return w.Result(), nil
}

func zeros(types func(func(reflect.Type) bool)) (values []reflect.Value) {
	for t := range types {
		values = append(values, reflect.Zero(t))
	}
	return values
}

func TestEveryCallReachesItsHandler(t *testing.T) {
	var e Endpoints
	var called string
	for _, r := range Routes {
		r.in(&e).Set(reflect.MakeFunc(r.Type, func([]reflect.Value) []reflect.Value {
			called = r.Name
			return zeros(r.Type.Outs())
		}))
	}
	c := newClient("", direct{newHandler(&e)})
	for _, r := range Routes {
		if r.hasBody() && (len(r.params) != 1 || r.Method == "GET") {
			t.Errorf("%s needs a query tag", r.Name)
		}
		args := zeros(r.Type.Ins())
		args[0] = reflect.ValueOf(t.Context())
		if _, err := r.results(r.in(&c.Endpoints).Call(args)); err != nil || called != r.Name {
			t.Errorf("%s called %s and returned %v", r.Name, called, err)
		}
	}
}

// Scripts write these URLs by hand.
func TestQueryParameters(t *testing.T) {
	var got any
	e := &Endpoints{
		Top:    func(_ context.Context, q monitor.TopQuery) (_ monitor.Top, _ error) { got = q; return },
		Events: func(_ context.Context, q eventlog.Query) (_ monitor.Events, _ error) { got = q; return },
		Quota:  func(_ context.Context, q QuotaRequest) (_ Quota, _ error) { got = q; return },
		ExpiredBackups: func(_ context.Context, _ string, keep backup.Retention) (_ []uint64, _ error) {
			got = keep
			return
		},
	}
	c := newClient("", direct{newHandler(e)})
	events := eventlog.Query{Since: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Kinds: []event.Kind{"a", "b"}, Limit: 3}
	for path, want := range map[string]any{
		"/v1/top?sort=": monitor.TopQuery{Sort: monitor.ByLoad, Limit: DefaultTopLimit},
		"/v1/events":    eventlog.Query{Limit: DefaultEventLimit},
		"/v1/events?kind=a&kind=b&limit=3&since=2026-01-02T03:04:05Z": events,
		"/v1/quota?path=/a%FF&kind=user&id=7":                         QuotaRequest{FilePath: NewFilePath("/a\xff"), Kind: QuotaUser, ID: 7},
		"/v1/backups/expired?location=x&keep=2&keep_within_ns=5":      backup.Retention{Keep: 2, Within: 5},
		"/v1/quota?id=-1": nil,
	} {
		got = nil
		r, err := c.http.Get("http://hawser" + path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(r.Body)
		if !reflect.DeepEqual(got, want) || (want == nil) != strings.Contains(string(body), "malformed parameter") {
			t.Errorf("%s: got %+v and %s, want %+v", path, got, body, want)
		}
	}
	if _, err := c.Events(t.Context(), events); err != nil || !reflect.DeepEqual(got, events) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestCallThatTheServerLacks(t *testing.T) {
	c := newClient("", direct{newHandler(&Endpoints{})})
	if _, err := c.Datasets(t.Context(), "main"); !errors.Is(err, cluster.ENOTSUP) {
		t.Errorf("got %v, want ENOTSUP", err)
	}
}

// TestBrokenReplyIsNotALackingCall matters because ENOTSUP says that the call has had no effect, which is unknown here.
func TestBrokenReplyIsNotALackingCall(t *testing.T) {
	for status, body := range map[int]string{http.StatusBadGateway: "<html>", http.StatusServiceUnavailable: `{"error": "no lea`} {
		c := newClient("", direct{http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) })})
		if err := c.Detach(t.Context(), DetachRequest{}); err == nil || errors.Is(err, cluster.ENOTSUP) {
			t.Errorf("status %d: got %v, want an error other than ENOTSUP", status, err)
		}
	}
}
