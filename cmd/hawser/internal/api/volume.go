package api

import (
	"time"
)

// A Volume is a file system.
type Volume struct {
	Name        string `json:"name"`
	ID          uint32 `json:"id"`
	Consistency string `json:"consistency"`
	Copies      uint8  `json:"copies"`
	MinCopies   uint8  `json:"min_copies,omitempty"` // 0 for the default
	Files       uint64 `json:"files"`
	Bytes       uint64 `json:"bytes"`
	State       string `json:"state"` // live, deleted or purged
	// Pool is omitted from replies for the default pool. In a request, the least loaded pool is the default.
	Pool string `json:"pool,omitempty"`
	// Until is when a deleted volume is purged.
	Until *time.Time `json:"until,omitempty"`
	// Warning is Class.Warning for a new volume.
	Warning string `json:"warning,omitempty"`
}

// A VolumeRequest deletes or undeletes a volume.
type VolumeRequest struct {
	Volume string `json:"volume"`       // its name or id
	Now    bool   `json:"now"`          // purge it at once, even if it is already deleted
	As     string `json:"as,omitempty"` // undelete it under this name
}

// ExplicitMinCopies returns n as a value for Class.MinCopies: nil if n is 0.
func ExplicitMinCopies(n uint8) *uint8 {
	if n == 0 {
		return nil
	}
	return &n
}
