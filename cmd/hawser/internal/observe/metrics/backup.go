package metrics

// Metrics of backups, on every node that has the volume's metadata.
var (
	BackupLag     = gauge("hawser_backup_lag_seconds", "Age of the last complete backup that a volume has sent (type backup) or follows (type restore).", "volume", "type", "location")
	BackupFailing = gauge("hawser_backup_failing", "1 if the last attempt of a backup, restore, verify or prune job failed.", "volume", "type", "location")
	BackupBytes   = gauge("hawser_backup_progress_bytes", "Data that the job's current or last run has processed.", "volume", "type", "location")
)
