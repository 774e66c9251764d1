// Package metrics declares a node's metrics and serves them in the Prometheus text format. Most
// are declared in list.go. The node supplies their values at each scrape.
package metrics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/problem"
)

// A Metric is a family of time series.
type Metric struct {
	Name   string
	Help   string
	Labels []string
	kind   prometheus.ValueType // 0 for a histogram
	desc   *prometheus.Desc
}

// Kind returns the name of the metric's type.
func (m *Metric) Kind() string {
	switch m.kind {
	case prometheus.CounterValue:
		return "counter"
	case prometheus.GaugeValue:
		return "gauge"
	}
	return "histogram"
}

// All lists the metrics in the order of their declaration.
var All []*Metric

func declare(kind prometheus.ValueType, name, help string, labels []string) *Metric {
	m := &Metric{name, help, labels, kind, prometheus.NewDesc(name, help, labels, nil)}
	All = append(All, m)
	return m
}

func counter(name, help string, labels ...string) *Metric {
	return declare(prometheus.CounterValue, name, help, labels)
}

func gauge(name, help string, labels ...string) *Metric {
	return declare(prometheus.GaugeValue, name, help, labels)
}

func histogram(name, help string, labels ...string) *Metric { return declare(0, name, help, labels) }

// A Sink receives the values of one scrape.
type Sink struct{ ch chan<- prometheus.Metric }

// Set sets a counter or gauge for the given label values.
func (s Sink) Set(m *Metric, v float64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(m.desc, m.kind, v, labels...)
}

// Flag sets a gauge to 1 or 0.
func (s Sink) Flag(m *Metric, on bool, labels ...string) {
	v := 0.0
	if on {
		v = 1
	}
	s.Set(m, v, labels...)
}

// Problems sets the metrics of a node's health.
func (s Sink) Problems(list problem.List) {
	exitStatus := map[problem.Severity]float64{problem.OK: 0, problem.Warning: 1, problem.Critical: 2}
	s.Set(Health, exitStatus[list.Severity()])
	for _, p := range list.Condense() {
		s.Set(Problem, float64(p.Count), string(p.Kind), string(p.Severity), p.Subject, p.Runbook)
	}
}

// Histogram sets a histogram for the given label values.
func (s Sink) Histogram(m *Metric, h meter.Snapshot, labels ...string) {
	upTo, n := make(map[float64]uint64, meter.Buckets), uint64(0)
	for i, b := range meter.Bounds {
		n += h.Buckets[i]
		upTo[b] = n
	}
	s.ch <- prometheus.MustNewConstHistogram(m.desc, h.Count(), h.Sum.Seconds(), upTo, labels...)
}

// A collector reads the node's values at each scrape.
type collector func(Sink)

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range All {
		ch <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) { c(Sink{ch}) }

// Registry returns a registry with the values from fill and the process's own resource usage.
// fill may be called concurrently.
func Registry(fill func(Sink)) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collector(fill), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// A Server serves metrics and a health check over HTTP.
type Server struct {
	http *http.Server
	l    net.Listener
	done chan struct{}
}

// The limits of each path's requests.
const (
	maxInFlight    = 4
	requestTimeout = 10 * time.Second
)

// healthHandler answers with the severity that assess returns. The status is 503 if that is critical, or
// if assess does not return in time. Requests wait for their turn, so that a burst does not look like an outage.
func healthHandler(assess func() problem.Severity) http.Handler {
	turns := make(chan struct{}, maxInFlight)
	answer := func(w http.ResponseWriter, r *http.Request) {
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
		case <-r.Context().Done():
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		severity := assess()
		w.Header().Set("Cache-Control", "no-store")
		if severity == problem.Critical {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, severity)
	}
	return http.TimeoutHandler(http.HandlerFunc(answer), requestTimeout, fmt.Sprintln(problem.Critical))
}

// Listen serves the values from fill at http://addr/metrics, and the result of assess at /healthz.
func Listen(addr string, fill func(Sink), assess func() problem.Severity, log *slog.Logger) (*Server, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(Registry(fill), promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn), MaxRequestsInFlight: maxInFlight, Timeout: requestTimeout,
	}))
	mux.Handle("GET /healthz", healthHandler(assess))
	s := &Server{
		l: l, done: make(chan struct{}),
		http: &http.Server{
			Handler: mux, ReadHeaderTimeout: 5 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
			ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		},
	}
	go func() {
		defer close(s.done)
		if err := s.http.Serve(descriptors.Listener(l)); !errors.Is(err, http.ErrServerClosed) {
			log.Error("metrics server failed", "err", err)
		}
	}()
	return s, nil
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() net.Addr { return s.l.Addr() }

// Close stops the server, and gives the scrapes in flight a second to finish.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	<-s.done
	return err
}
