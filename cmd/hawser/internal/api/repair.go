package api

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/repair"
)

// A VolumeRepair is the repair status of a volume.
type VolumeRepair struct {
	Volume string         `json:"volume"`
	Leader cluster.NodeID `json:"leader,omitempty"` // the node that runs the repair
	Error  string         `json:"error,omitempty"`  // set if the leader could not be queried
	Status repair.Status  `json:"status"`
	// Lacking describes data that lacks copies, whether or not repair has work for it yet.
	Lacking []string `json:"lacking,omitempty"`
	// BalancingPaused says that an administrator has paused the balancing of the disks.
	BalancingPaused bool `json:"balancing_paused,omitempty"`
}

// A NodeRequest drains or removes a node.
type NodeRequest struct {
	Node  string `json:"node"`
	Undo  bool   `json:"undo,omitempty"`  // cancel the drain
	Force bool   `json:"force,omitempty"` // remove it even if data or availability is lost
}

// A DiskRequest drains, checks or removes a disk, given by its store id.
type DiskRequest struct {
	Store cluster.StoreID `json:"store"`
	Undo  bool            `json:"undo,omitempty"`
	Force bool            `json:"force,omitempty"`
}

// A DrainCheck names a node or a store that is about to be drained.
type DrainCheck struct {
	Node  string          `json:"node,omitempty"`
	Store cluster.StoreID `json:"store,omitempty"`
}

// A FolderRequest adds a directory of the receiving node as a disk.
type FolderRequest struct {
	Folder string `json:"folder"`
	// Replaces names the store that the disk replaces. It is required to create a
	// store in a directory whose previous store is missing.
	Replaces cluster.StoreID `json:"replaces,omitempty"`
	// AllowUnmounted allows a new store on the root file system, or below a mount point without its disk.
	AllowUnmounted bool `json:"allow_unmounted,omitempty"`
}

// A Disk describes a disk that was added.
type Disk struct {
	Folder string          `json:"folder"`
	Store  cluster.StoreID `json:"store"`
	Before bool            `json:"before,omitempty"` // its store was already registered
	// Removed says that its store was removed earlier, and is open only for the copies that it still has.
	Removed bool `json:"removed,omitempty"`
}

// A RebalanceRequest resumes or pauses the balancing of the stores.
type RebalanceRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only list the moves
	Stop   bool `json:"stop,omitempty"`
}

// VolumeMoves lists the planned moves of a volume's replica sets.
type VolumeMoves struct {
	Volume string        `json:"volume"`
	Moves  []repair.Move `json:"moves"`
}

// Consequences lists what an operation would interrupt or lose, in one sentence each. It is safe
// if there are no reasons.
type Consequences struct {
	Reasons []string `json:"reasons"`
	// Node, Path and StoreDevice locate a removed store that was still open. They are empty for any other,
	// whose path may hold another store by now.
	Node cluster.NodeID `json:"node,omitempty"`
	Path string         `json:"path,omitempty"`
	member.StoreDevice
}

// Merge adds the reasons of another pool. Those that concern the whole cluster appear once.
func (c *Consequences) Merge(other Consequences) {
	for _, reason := range other.Reasons {
		if !slices.Contains(c.Reasons, reason) {
			c.Reasons = append(c.Reasons, reason)
		}
	}
}
