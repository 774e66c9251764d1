package api

import "github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"

// A ClusterRestore is what a command needs to restore a whole cluster. It has no secrets.
//
// Backup is a later one than that of Progress if the latter was pruned after the exports had opened.
type ClusterRestore struct {
	Progress  backup.ClusterRestore `json:"progress"`
	Backup    backup.Backup         `json:"backup"`
	Encrypted bool                  `json:"encrypted"`
	Volumes   []backup.SavedVolume  `json:"volumes"`
	Dump      string                `json:"dump"`
	// Remotes has this cluster's name for each remote of the backup that is ready for use.
	Remotes map[string]string `json:"remotes"`
	Notices []string          `json:"notices,omitempty"` // what the backup or this cluster lacks
	backup.Facts
	// WasPaused means that the automatic deletions of the old cluster were paused.
	WasPaused bool `json:"was_paused,omitempty"`
}
