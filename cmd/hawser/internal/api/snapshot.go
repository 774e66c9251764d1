package api

import (
	"time"

	"github.com/hawserfs/hawser/internal/period"
)

// A SnapshotRequest names a snapshot.
type SnapshotRequest struct {
	VolumePath
	Name string `json:"name"`
}

// A Snapshot describes a snapshot. Bytes and Files are the volume's usage at its creation.
type Snapshot struct {
	ID       uint32    `json:"id"`
	Name     string    `json:"name"`
	Created  time.Time `json:"created"`
	Period   string    `json:"period"` // manual, hourly, daily, weekly or monthly
	Bytes    uint64    `json:"bytes"`
	Files    uint64    `json:"files"`
	Deleting bool      `json:"deleting"`
	Swept    uint64    `json:"swept"` // records that the deletion has visited
}

// VolumeSnapshots lists a volume's snapshots, the space they hold together, and recent restores.
type VolumeSnapshots struct {
	Volume       string           `json:"volume"`
	HeldData     uint64           `json:"held_data_bytes"` // before replication
	HeldMetadata uint64           `json:"held_metadata_bytes"`
	Schedule     SnapshotSchedule `json:"schedule"`
	Snapshots    []Snapshot       `json:"snapshots"`
	Restores     []Restore        `json:"restores"`
	// GraceUntil is set while the counts of an earlier schedule are still in force.
	GraceUntil time.Time `json:"grace_until,omitzero"`
	// Junctions means that the schedule includes the volumes in the junctions. Otherwise Omits names them.
	Junctions bool     `json:"junctions,omitempty"`
	Omits     []string `json:"omits,omitempty"`
	// OmitJunctions means that a user has turned Junctions off.
	OmitJunctions bool `json:"omit_junctions,omitempty"`
}

// A SnapshotSchedule is the number of snapshots to keep of each period; 0 means off.
type SnapshotSchedule = period.Counts

// A ScheduleRequest changes the counts that are not nil.
type ScheduleRequest struct {
	VolumePath
	period.Change
	// Junctions says whether the volumes in the junctions keep at least as many snapshots. They do, unless a request has said no.
	Junctions *bool `json:"junctions,omitempty"`
	// AtLeast lowers no count, and turns a period on only with room for the snapshots that it has.
	AtLeast bool `json:"at_least,omitempty"`
	// Confirmed lets lower counts delete snapshots without a grace period. See SkipsGrace.
	Confirmed bool `json:"confirmed,omitempty"`
}

// SkipsGrace reports whether the request confirms a count. A request that gives none leaves the
// grace period of an earlier change alone.
func (r *ScheduleRequest) SkipsGrace() bool {
	return r.Confirmed && r.Change != (period.Change{})
}

// A SnapshotDiff lists the paths that differ between two states of a tree.
type SnapshotDiff struct {
	Changes   []PathChange `json:"changes"`
	Truncated bool         `json:"truncated"` // there are more
	// Next continues a truncated list, as the parameter "at" of a further call.
	Next string `json:"next,omitempty"`
}

// A PathChange is one difference.
type PathChange struct {
	FilePath
	Change string `json:"change"` // added, removed, replaced, modified or skipped
}

// ChangeSkipped marks a path that is too long to compare. It and its tree may or may not have changed.
const ChangeSkipped = "skipped"

// A RestoreRequest copies Source, as it is in a snapshot, to a new path in the same volume.
type RestoreRequest struct {
	Snapshot    string   `json:"snapshot"`
	Source      FilePath `json:"source"`
	Destination FilePath `json:"destination"`
}

// A RestoreRef identifies a restore.
type RestoreRef struct {
	Volume string `json:"volume"`
	ID     uint64 `json:"id"`
}

// A RestoreState is the stage of a restore.
type RestoreState string

// The stages of a restore.
const (
	RestoreRunning   RestoreState = "running"
	RestoreDone      RestoreState = "done"
	RestoreFailed    RestoreState = "failed"
	RestoreCancelled RestoreState = "cancelled"
)

// A Restore is the progress of a restore to Path.
type Restore struct {
	RestoreRef
	FilePath
	State   RestoreState `json:"state"`
	Reason  string       `json:"reason,omitempty"`  // of a failure
	Partial string       `json:"partial,omitempty"` // the name of the incomplete copy, next to Path
	Files   uint64       `json:"files"`
	Dirs    uint64       `json:"dirs"`
	Bytes   uint64       `json:"bytes"`
}
