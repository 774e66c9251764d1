package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
)

func TestAuditCoversNewRoutes(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/issue", func(w http.ResponseWriter, _ *http.Request) { answer(w, "hidden", nil) })
	mux.HandleFunc("/join", func(w http.ResponseWriter, _ *http.Request) { answer(w, nil, errors.New("bad hidden")) })
	mux.HandleFunc("/stream", func(w http.ResponseWriter, _ *http.Request) {
		if err := http.NewResponseController(w).Flush(); err != nil {
			t.Error(err)
		}
		_ = json.NewEncoder(w).Encode(ScrubEvent{Error: "late"})
	})
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	s, err := Listen(dir+"/s", &Endpoints{}, log, func(http.Handler) http.Handler { return mux }, WithAudit(audit.New(dir, log)))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", dir+"/s")
	}}
	for _, c := range [][3]string{
		{"GET", "/issue"},
		{"POST", "/v1/disks/needed"},
		{"POST", "/v1/migrations/list"},
		{"POST", "/issue?path=/a&token=hidden"},
		{"PUT", "/join", `{"name":"a","token":"hidden"}`},
		{"POST", "/stream"},
		{"DELETE", "/none"},
	} {
		req, _ := http.NewRequest(c[0], "http://localhost"+c[1], strings.NewReader(c[2]))
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
	}
	changes, _, err := audit.Read(dir)
	var got []string
	for _, e := range changes {
		if e.Caller == nil || e.Caller.PID != os.Getpid() || int(e.Caller.UID) != os.Geteuid() || e.Time.IsZero() {
			t.Errorf("%s by %+v at %v, want this process", e.Action, e.Caller, e.Time)
		}
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", e.Action, []byte(e.Request), e.Outcome, e.Error))
	}
	want := []string{
		"POST /issue?path=/a&token=%5Bredacted%5D||succeeded|",
		`PUT /join|{"name":"a","token":"[redacted]"}|failed|bad [redacted]`,
		"POST /stream||failed|late",
		"DELETE /none||failed|Not Found",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}
