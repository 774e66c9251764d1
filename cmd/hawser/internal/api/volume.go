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
	MinCopies   uint8  `json:"min_copies,omitempty"` // 0: the default
	Files       uint64 `json:"files"`
	Bytes       uint64 `json:"bytes"`
	State       string `json:"state"` // live, deleted or purged
	// Until is when a deleted volume is purged.
	Until *time.Time `json:"until,omitempty"`
}

// A VolumeRequest deletes a volume or brings one back.
type VolumeRequest struct {
	Volume string `json:"volume"`       // its name, or its number
	Now    bool   `json:"now"`          // delete it for good, also if it is deleted already
	As     string `json:"as,omitempty"` // bring it back under another name
}

// ExplicitMinCopies returns n as a value for Class.MinCopies: nil if n is 0.
func ExplicitMinCopies(n uint8) *uint8 {
	if n == 0 {
		return nil
	}
	return &n
}
