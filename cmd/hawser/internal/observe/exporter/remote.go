package exporter

import "github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"

func (e *Exporter) fillRemotes(s metrics.Sink) {
	v, err := e.Member.Registry()
	if err != nil {
		return
	}
	for _, r := range v.Remotes() {
		if r.Removed {
			continue
		}
		s.Flag(metrics.RemoteFailing, e.Remotes.Problem(r.ID) != "", r.Name)
		for op, c := range e.Remotes.Counters(r.ID) {
			s.Set(metrics.RemoteRequests, float64(c.Requests), r.Name, string(op))
			s.Set(metrics.RemoteErrors, float64(c.Errors), r.Name, string(op))
			s.Set(metrics.RemoteBytes, float64(c.Bytes), r.Name, string(op))
		}
	}
}
