package metrics

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/internal/problem"
)

// everything gives each metric a value.
func everything(s Sink) {
	var h meter.Histogram
	h.Observe(time.Millisecond)
	h.Observe(time.Minute)
	for i, m := range All {
		labels := make([]string, len(m.Labels))
		for j := range labels {
			labels[j] = fmt.Sprint("l", j)
		}
		if m.Kind() == "histogram" {
			s.Histogram(m, h.Snapshot(), labels...)
		} else {
			s.Set(m, float64(i), labels...)
		}
	}
}

// The names and texts are as Prometheus wants them, and no two are the same.
func TestConventions(t *testing.T) {
	problems, err := testutil.GatherAndLint(Registry(everything))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, "hawser_") {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	}
	for _, m := range All {
		if !strings.HasPrefix(m.Name, "hawser_") || !strings.HasSuffix(m.Help, ".") {
			t.Errorf("%s: %q", m.Name, m.Help)
		}
	}
}

func TestDocsAreCurrent(t *testing.T) {
	got, err := os.ReadFile("../../../../../docs/metrics.md")
	if err != nil || string(got) != Docs(readRules(t)) {
		t.Errorf("docs/metrics.md is not current (%v): run go generate ./cmd/hawser/internal/observe/metrics", err)
	}
}

func TestListen(t *testing.T) {
	s, err := Listen("127.0.0.1:0", everything, func() problem.Severity { return problem.OK }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	resp, err := c.Get("http://" + s.Addr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"# TYPE hawser_nfs_operation_errors_total counter\n",
		`hawser_nfs_operation_duration_seconds_bucket{operation="l0",le="0.002097152"} 1` + "\n",
		`hawser_nfs_operation_duration_seconds_bucket{operation="l0",le="+Inf"} 2` + "\n",
		`hawser_nfs_operation_duration_seconds_sum{operation="l0"} 60.001` + "\n",
		"go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("there is no %q", want)
		}
	}
	if resp, err = c.Get("http://" + s.Addr().String() + "/"); err != nil || resp.StatusCode != http.StatusNotFound {
		t.Errorf("another path: %v, %v", resp, err)
	} else {
		resp.Body.Close()
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := c.Get("http://" + s.Addr().String() + "/metrics"); err == nil {
		t.Error("it answers after Close")
	}
}

func checkHealth(h http.Handler) string {
	reply := httptest.NewRecorder()
	h.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/healthz", nil))
	return fmt.Sprint(reply.Code, " ", reply.Body)
}

// TestHealthCheck checks that only a critical problem fails the check.
func TestHealthCheck(t *testing.T) {
	for severity, want := range map[problem.Severity]string{problem.OK: "200 ok\n", problem.Warning: "200 warning\n", problem.Critical: "503 critical\n"} {
		if got := checkHealth(healthHandler(func() problem.Severity { return severity })); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestHealthCheckOfStuckNode blocks the assessment. Each check must fail, only a few may stay blocked, and
// the check must pass again once the node answers.
func TestHealthCheckOfStuckNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		released := make(chan struct{})
		h := healthHandler(func() problem.Severity {
			calls.Add(1)
			<-released
			return problem.OK
		})
		for range 3 * maxInFlight {
			if got := checkHealth(h); !strings.HasPrefix(got, "503 ") {
				t.Errorf("got %q from a stuck node", got)
			}
		}
		if got := calls.Load(); got != maxInFlight {
			t.Errorf("%d assessments are blocked, want %d", got, maxInFlight)
		}
		close(released)
		if got := checkHealth(h); got != "200 ok\n" {
			t.Errorf("got %q after the node has recovered", got)
		}
	})
}
