package api

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A DatasetState says whether a path is sealed.
type DatasetState string

// The states of a Dataset.
const (
	DatasetWritable  DatasetState = "writable"
	DatasetSealing   DatasetState = "sealing"
	DatasetSealed    DatasetState = "sealed"
	DatasetUnsealing DatasetState = "unsealing"
	// DatasetRefreshing is a sealed tree that only its import can change.
	DatasetRefreshing DatasetState = "refreshing"
	DatasetFailed     DatasetState = "failed" // sealing failed; the tree is writable
)

// A Dataset describes the seal that covers a path.
type Dataset struct {
	FilePath
	State       DatasetState `json:"state"`
	ID          uint64       `json:"id,omitempty"`   // of the seal, unique in the volume
	Root        string       `json:"root,omitempty"` // the path that was sealed, for display
	Since       time.Time    `json:"since,omitzero"`
	Files       uint64       `json:"files"` // sealed so far
	Directories uint64       `json:"directories"`
	Bytes       uint64       `json:"bytes"`
	// User has sealed the tree through a mount. It is nil for the seal of an administrator or an import.
	User *uint32 `json:"user,omitempty"`
	// Reason says what the operation is waiting for, or why it failed.
	Reason      string           `json:"reason,omitempty"`
	Unconfirmed []cluster.NodeID `json:"unconfirmed,omitempty"`
	// Import is set if the path is the root of an import.
	Import *Import `json:"import,omitempty"`
	// Caches is set only in the output of `hawser dataset status`.
	Caches []NodeCache `json:"caches,omitempty"`
}

// An UnsealRequest makes the dataset at Path writable.
type UnsealRequest struct {
	Path string
	// Confirmed skips the grace period of the deletions that lifecycle rules then make.
	Confirmed bool
}

// An Exposure lists the entries that a lifecycle rule deletes once a seal, an import or the
// read-only state of a volume no longer protects them, and those that it can delete later.
type Exposure struct {
	Rule        LifecycleRule `json:"rule"`
	Deleted     []string      `json:"deleted"`
	Unprotected []string      `json:"unprotected"`
	Error       string        `json:"error,omitempty"` // why the entries are unknown
}
