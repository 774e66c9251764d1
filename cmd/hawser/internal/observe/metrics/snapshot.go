package metrics

// Metrics of snapshots, on the leader of their volume.
var (
	Snapshots         = gauge("hawser_snapshots", "Snapshots that are readable or deleting. Only a volume's leader reports snapshots.", "volume", "state")
	SnapshotHeldBytes = gauge("hawser_snapshot_held_bytes", "The data and metadata that only snapshots hold, before replication.", "volume", "kind")
)
