package api

import (
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// An ImportRequest starts, resumes or refreshes an import.
type ImportRequest struct {
	Source string `json:"source"` // s3://BUCKET/PREFIX or REMOTE:PREFIX
	FilePath
	Copy    bool `json:"copy,omitempty"`
	Verify  bool `json:"verify,omitempty"`
	Refresh bool `json:"refresh,omitempty"`
	// Trash is how long the deletions of a refresh can be undone. The default is volumes.keep_removed.
	Trash *time.Duration `json:"trash_ns,omitempty"`
	// Brake is the percentage of the files that a refresh may delete without confirmation, or 0 for the default.
	Brake int64 `json:"brake_percent,omitempty"`
}

// A CancelImportRequest stops the import into a directory.
type CancelImportRequest struct {
	FilePath
	// Confirmed skips the grace period of the deletions that lifecycle rules then make.
	Confirmed bool `json:"confirmed,omitempty"`
}

// An Import describes the latest import into a directory.
type Import struct {
	Source    string         `json:"source"`
	Phase     importer.Phase `json:"phase"`
	Cancelled bool           `json:"cancelled,omitempty"`
	Copy      bool           `json:"copy"`
	Verify    bool           `json:"verify"`
	Refresh   bool           `json:"refresh"`
	importer.Counts
	Error    string `json:"last_error,omitempty"`
	Failures uint32 `json:"failures,omitempty"` // attempts since the last progress
	// Waiting is the number of files whose deletion waits for confirmation.
	Waiting uint64 `json:"waiting_deletions,omitempty"`
	// Paused means that the refresh has reached its deletions, and that those are paused.
	Paused bool `json:"deletions_paused,omitempty"`
}
