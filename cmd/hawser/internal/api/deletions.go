package api

import "time"

// A DeletionStop is a migration or a rule whose deletions are paused, or wait for confirmation.
type DeletionStop struct {
	FilePath        // of a migration's destination, or a rule's directory and pattern
	Job      string `json:"job"` // "migrate" or "lifecycle"
	Paused   bool   `json:"paused"`
	// Held is how many of the tree's Total entries a pass waits to delete.
	Held  uint64 `json:"held,omitempty"`
	Total uint64 `json:"total,omitempty"`
}

// A ClusterPause says whether all automatic deletions are paused.
type ClusterPause struct {
	Paused bool `json:"paused"`
}

// A DeletionAction is what an administrator does with the deletions of a job.
type DeletionAction string

// The actions of a DeletionsRequest.
const (
	PauseDeletions   DeletionAction = "pause"
	ResumeDeletions  DeletionAction = "resume"
	ConfirmDeletions DeletionAction = "confirm"
)

// A DeletionsRequest acts on the migration into a directory and on the rules of that path.
type DeletionsRequest struct {
	FilePath
	Match  string         `json:"match,omitempty"` // selects only the rule with this pattern
	Action DeletionAction `json:"action"`
}

// A DeletionQuery selects the recorded deletions at and below a path.
type DeletionQuery struct {
	FilePath
	Since time.Time `json:"since,omitzero"`
}

// A Deletion is an entry that a migration or a rule has deleted.
type Deletion struct {
	FilePath
	Time   time.Time `json:"time"`
	By     string    `json:"by"`  // "migrate", "purge" or "lifecycle"
	Job    string    `json:"job"` // the path of the migration, or the path and pattern of the rule
	Reason string    `json:"reason"`
	UID    uint32    `json:"uid"`
	Files  uint64    `json:"files"` // including directories
	Bytes  uint64    `json:"bytes"`
	// UndoUntil is set if the entry went to the trash. It stays at least until then, unless it is freed by hand or for its space.
	UndoUntil time.Time `json:"undo_until,omitzero"`
}

// A DeletionEvent holds the next recorded deletions, oldest first.
type DeletionEvent struct {
	Deletions []Deletion `json:"deletions"`
}

// A DeletionSummary adds up the deletions that a query has selected.
type DeletionSummary struct {
	Entries uint64 `json:"entries"`
	Bytes   uint64 `json:"bytes"`
}
