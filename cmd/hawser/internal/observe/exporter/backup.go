package exporter

import (
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
)

func fillBackups(s metrics.Sink, jobs []api.BackupJob) {
	for _, j := range jobs {
		if j.Target != "" { // the labels would not tell two extractions apart
			continue
		}
		s.Flag(metrics.BackupFailing, j.Error != "" || j.GapProblem() != "", j.Volume, j.Type, j.Location)
		s.Set(metrics.BackupBytes, float64(j.Bytes), j.Volume, j.Type, j.Location)
		if j.Lag > 0 {
			s.Set(metrics.BackupLag, j.Lag.Seconds(), j.Volume, j.Type, j.Location)
		}
	}
}
