package exporter

import "github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"

func (e *Exporter) fillSnapshots(s metrics.Sink) {
	for _, v := range e.Member.Volumes() {
		if !v.Group.IsLeader() {
			continue
		}
		name, view := v.Name(), v.View()
		held := view.SnapshotSpace()
		s.Set(metrics.Snapshots, float64(len(view.Snapshots())), name, "readable")
		s.Set(metrics.Snapshots, float64(len(view.DeletingSnapshots())), name, "deleting")
		s.Set(metrics.SnapshotHeldBytes, float64(held.Data), name, "data")
		s.Set(metrics.SnapshotHeldBytes, float64(held.Metadata), name, "metadata")
	}
}
