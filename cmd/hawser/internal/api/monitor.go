package api

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// The limits of requests that specify none.
const (
	DefaultTopLimit   = 10
	DefaultEventLimit = 100
)

// ServeMonitor sets the monitoring functions.
func (e *Endpoints) ServeMonitor(m *monitor.Monitor) {
	e.Top, e.Events, e.ProbeNode = m.Top, m.Events, m.Probe
	e.SupportFile = m.SupportFile
	e.MeasureDisk, e.MeasureLink = m.MeasureDisk, m.MeasureLink
	e.Clients = func(ctx context.Context) (monitor.Clients, error) { return m.Clients(ctx), nil }
	e.Jobs = func(ctx context.Context) (monitor.Jobs, error) { return m.Jobs(ctx), nil }
	e.Hosts = func(ctx context.Context) ([]monitor.Host, error) { return m.Hosts(ctx), nil }
	e.History = func(ctx context.Context, since time.Time) (monitor.History, error) { return m.History(ctx, since), nil }
}
