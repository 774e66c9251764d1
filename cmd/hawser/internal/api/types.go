package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check"
)

// A Status is a node's report on itself and the cluster.
type Status struct {
	Version string        `json:"version"`
	Serving []string      `json:"serving"` // addresses on which NFS clients are served
	Cluster member.Status `json:"cluster"`
	Pools   []Pool        `json:"pools,omitempty"`
	Packing []Packing     `json:"packing,omitempty"` // for the volumes that this node has packed
	// Recoding has an entry for each volume that this node has recoded.
	Recoding []Recoding `json:"recoding,omitempty"`
	// Backups lists the backup jobs that are unfinished or have a lag.
	Backups []BackupJob `json:"backups,omitempty"`
	// WritesBlocked names the volumes whose root class has too few available stores for min_copies.
	WritesBlocked []string `json:"writes_blocked,omitempty"`
	// Notices are warnings about the configuration. They do not make a cluster unhealthy.
	Notices []string `json:"notices,omitempty"`
	// Risks are the errors of `hawser doctor` that follow from a deliberate choice, such as an open
	// cluster. They do not make a cluster unhealthy either.
	Risks []string `json:"risks,omitempty"`
	// RackRisks say what the loss of a rack would stop. Unlike Risks, they cover all pools.
	RackRisks []string `json:"rack_risks,omitempty"`
}

// Packing counts the data of a volume that a node has packed since it started.
type Packing = jobs.PackStatus

// AddressRequest adds, moves or removes a floating address.
type AddressRequest struct {
	Address string `json:"address"` // the prefix length is required only to add it
	Group   string `json:"group,omitempty"`
	Home    string `json:"home,omitempty"`
	Pool    string `json:"pool,omitempty"`  // of a new address; if empty, that of Home or the only one with front-ends
	Node    string `json:"node,omitempty"`  // where to move it; if empty, the cluster chooses
	Force   bool   `json:"force,omitempty"` // add it even if a host answers for it
}

// DrainRequest moves the floating addresses off a node, or cancels that.
type DrainRequest struct {
	Node  string `json:"node"`
	Drain bool   `json:"drain"`
}

// A Class is a directory's storage policy. In a request, empty fields keep their values.
type Class struct {
	FilePath
	Consistency string `json:"consistency,omitempty"` // strict or relaxed
	Copies      uint8  `json:"copies,omitempty"`      // 1 to 3
	Code        string `json:"ec,omitempty"`          // none, or K+M
	Disk        string `json:"disk,omitempty"`        // any, ssd or hdd
	Unit        string `json:"unit,omitempty"`        // stripe unit: none, or 1MiB to 16MiB
	// MinCopies is 1 to Copies, or nil for the default. In a request, nil keeps the
	// current value and 0 restores the default.
	MinCopies *uint8 `json:"min_copies,omitempty"`
	// ReadAhead is adaptive, none, or 1MiB to 64MiB. Replies omit adaptive, the default.
	ReadAhead string `json:"readahead,omitempty"`
	// OldVersions is inherit, private or shared. Replies omit inherit, the default.
	OldVersions string `json:"old_versions,omitempty"`
	// Convert also applies the class to the existing files below the directory.
	Convert bool `json:"convert,omitempty"`
	// Conversion is the id of the conversion that was started.
	Conversion uint64 `json:"conversion,omitempty"`
	// Warning says, in the reply to a change, which racks and other pools the data would depend on.
	Warning string `json:"warning,omitempty"`
	Tier
}

// InitRequest creates a cluster.
type InitRequest struct {
	Name  string `json:"name"`
	Class Class  `json:"class"` // of the volume main
	// Secure requires mutual TLS between nodes, and exports nothing.
	Secure bool `json:"secure,omitempty"`
}

// JoinRequest makes the node a member of the cluster that Address belongs to.
type JoinRequest struct {
	Address string `json:"address"`
	Token   string `json:"token,omitempty"` // for a secure cluster; must not be logged
}

// ReplaceRequest makes the node a member in the place of the dead node of the same name.
type ReplaceRequest struct {
	Address string `json:"address"`
	Token   string `json:"token,omitempty"` // as in JoinRequest
	// DisksGone says that the dead node's disks which this node lacks will not return.
	DisksGone bool `json:"disks_gone,omitempty"`
	// AllowUnmounted allows new stores in directories that seem to lack their disks.
	AllowUnmounted bool `json:"allow_unmounted,omitempty"`
}

// A Replacement says what became of the stores that a replaced node had and its successor lacks.
type Replacement struct {
	Removed []cluster.StoreID `json:"removed"`
	Kept    []KeptStore       `json:"kept"`
	// Awaited stores stay only because they may return. Unlike those of Kept, their data can be repaired without them.
	Awaited []cluster.StoreID `json:"awaited,omitempty"`
}

// A KeptStore is a missing store that was not removed.
type KeptStore struct {
	Store   cluster.StoreID `json:"store"`
	Reasons []string        `json:"reasons"` // why it may return, or what its removal would lose
}

// CheckRequest selects what a check reads.
type CheckRequest = check.Request

// A CheckEvent is one line of a check's response.
type CheckEvent = check.Event

// A CheckSummary is the result of a check.
type CheckSummary = check.Summary
