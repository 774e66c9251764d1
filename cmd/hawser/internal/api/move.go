package api

import "github.com/hawserfs/hawser/cluster/member"

// A MoveRequest starts, changes or cancels the move of a volume to another pool.
type MoveRequest struct {
	Volume string `json:"volume"`
	Pool   string `json:"pool,omitempty"`
	Force  bool   `json:"force,omitempty"` // even if clients lose their locks, or their mounts become stale
	Cancel bool   `json:"cancel,omitempty"`
}

// A VolumeMove describes the move of a volume, or that there is none.
type VolumeMove struct {
	Volume string `json:"volume"`
	Pool   string `json:"pool"`         // serves the volume now
	To     string `json:"to,omitempty"` // empty unless the volume is moving
	// Phase is none, copying, switching, fencing or finishing.
	Phase string `json:"phase"`
	member.MoveProgress
	// Warnings says what clients would lose. Only PreviewMove sets it.
	Warnings []string `json:"warnings,omitempty"`
	// NeedsForce says that a move without Force would wait for clients to unmount.
	NeedsForce bool `json:"needs_force,omitempty"`
}
