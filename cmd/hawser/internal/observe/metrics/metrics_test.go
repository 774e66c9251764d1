package metrics

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/hawserfs/hawser/cluster/meter"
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
	s, err := Listen("127.0.0.1:0", everything, slog.New(slog.DiscardHandler))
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
