package exporter

import "github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"

func (e *Exporter) fillHook(s metrics.Sink) {
	succeeded, failed := e.Hook.Runs()
	s.Set(metrics.HookRuns, float64(succeeded), "succeeded")
	s.Set(metrics.HookRuns, float64(failed), "failed")
	for _, state := range e.Hook.States() {
		s.Flag(metrics.HookFailing, state.Failure != "", state.Address.String())
	}
}
