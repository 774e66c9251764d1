package api

import (
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// A DueRequest asks what a purge rule deletes. The rule need not be stored.
type DueRequest struct {
	LifecycleRule
	Within time.Duration `json:"within_ns,omitempty"` // includes the files that become due in this time
	UID    *uint32       `json:"uid,omitempty"`       // selects one owner
	List   bool          `json:"list,omitempty"`      // report each file
}

// A DueFile is a file that a purge rule deletes unless it is used first.
type DueFile struct {
	FilePath
	UID   uint32    `json:"uid"`
	Bytes uint64    `json:"bytes"`
	Due   time.Time `json:"due"`
}

// A DueEvent holds the next files that are due.
type DueEvent struct {
	Files []DueFile `json:"files"`
}

// A DueSummary adds up the files that are due for each owner, the largest first.
type DueSummary struct {
	Users []lifecycle.UserDue `json:"users"`
	Total uint64              `json:"total_files"` // in the rule's directories, whether due or not
}
