package exporter

import (
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/optrace"
)

func (e *Exporter) fillRequests(s metrics.Sink) {
	r := e.Monitor.Recorder
	accounts := r.Volumes()
	for _, v := range e.Member.Volumes() {
		var total activity.Counts
		if a := accounts[v.Info.ID]; a != nil {
			total = a.Total
		}
		name := v.Name()
		s.Set(metrics.NFSVolumeBytes, float64(total.Read), name, "read")
		s.Set(metrics.NFSVolumeBytes, float64(total.Written), name, "write")
		s.Set(metrics.NFSVolumeRequests, float64(total.Ops), name)
	}
	for phase, seconds := range r.Summary().Seconds {
		s.Set(metrics.NFSRequestTime, seconds, optrace.Phase(phase).String())
	}
	var active float64
	r.EachClient(func(_ netip.Addr, a *activity.Account) {
		if a.Idle() < time.Minute {
			active++
		}
	})
	s.Set(metrics.NFSActiveClients, active)
	s.Set(metrics.NFSSlowRequests, float64(e.Monitor.SlowOps()))
}

func (e *Exporter) fillEvents(s metrics.Sink) {
	counts := e.Events.Counts()
	for _, kind := range event.Kinds() {
		s.Set(metrics.Events, float64(counts[kind]), string(kind))
	}
}
