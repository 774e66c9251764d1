package api

import (
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// A MigrationRequest starts a pass of the migration into a directory.
type MigrationRequest struct {
	source.Location
	FilePath
	// Node has a local source. The default is that of the last pass, or the node that executes the request.
	Node string `json:"node,omitempty"`
	migrate.Options
	// A pass keeps the last one's patterns, except for DropExclude, and its rate, unless DropRate is set.
	DropExclude []string `json:"drop_exclude,omitempty"`
	DropRate    bool     `json:"drop_rate,omitempty"`
	// Force accepts a directory that is not empty, and a source other than that of the last pass.
	Force bool `json:"force,omitempty"`
	// Trash is how long deletions and replacements can be undone. The default is volumes.keep_removed.
	Trash *time.Duration `json:"trash_ns,omitempty"`
	// Brake is the percentage of the tree that the pass may delete without confirmation, or 0 for the default.
	Brake int64 `json:"brake_percent,omitempty"`
}

// A MigrationListPart continues the list of changes of a pass that was started with FilesFrom.
type MigrationListPart struct {
	FilePath
	Pass  uint64        `json:"pass"`
	Paths []source.Name `json:"paths"`          // relative to the source, each as a Go string literal
	Last  bool          `json:"last,omitempty"` // the pass starts after this part
}

// A MigrationRef names the migration into a directory.
type MigrationRef struct{ FilePath }

// A MigrationState says how the latest pass of a migration stands.
type MigrationState string

// The states.
const (
	MigrationRunning    MigrationState = "running"
	MigrationRetrying   MigrationState = "retrying"
	MigrationHeld       MigrationState = "held" // its deletions wait for confirmation
	MigrationDone       MigrationState = "done"
	MigrationIncomplete MigrationState = "incomplete" // it has ended, but some entries have failed, changed while they were read, or are mount points
	MigrationFailed     MigrationState = "failed"
	MigrationCancelled  MigrationState = "cancelled"
)

// A Migration describes the latest pass of a migration.
type Migration struct {
	source.Location
	FilePath
	Node string `json:"node,omitempty"`
	migrate.Options
	State   MigrationState `json:"state"`
	Pass    uint64         `json:"pass"`
	Started time.Time      `json:"started"`
	AsOf    time.Time      `json:"as_of"` // when it last recorded progress, or ended
	migrate.Totals
	migrate.Work
	safety.Settings
	Waiting  uint64 `json:"waiting_deletions,omitempty"` // entries whose deletion is held or paused
	Error    string `json:"last_error,omitempty"`
	Failures uint32 `json:"failures,omitempty"` // attempts since the last progress

	// EarlierPatterns says that the pass began below feature level 7, where a pattern with an inner slash matches only at the top.
	EarlierPatterns bool `json:"earlier_patterns,omitempty"`
}

// A MigrationPreview sums up a dry run.
type MigrationPreview struct{ migrate.Preview }

// A MigrationFinding is an entry of a migration's report.
type MigrationFinding struct {
	FilePath
	migrate.Finding
}
