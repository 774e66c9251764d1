package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/repair"
)

// A VolumeRepair is the repair of a volume.
type VolumeRepair struct {
	Volume string         `json:"volume"`
	Leader cluster.NodeID `json:"leader,omitempty"` // that carries it out
	Error  string         `json:"error,omitempty"`  // why it could not be asked
	Status repair.Status  `json:"status"`
	// Lacking describes data that lacks copies, whether or not repair has work for it yet.
	Lacking []string `json:"lacking,omitempty"`
}

// A NodeRequest is about a node.
type NodeRequest struct {
	Node  string `json:"node"`
	Undo  bool   `json:"undo,omitempty"`  // end its draining
	Force bool   `json:"force,omitempty"` // whatever is lost by it
}

// A DiskRequest is about a disk, by its store's number.
type DiskRequest struct {
	Store cluster.StoreID `json:"store"`
	Undo  bool            `json:"undo,omitempty"`
	Force bool            `json:"force,omitempty"`
}

// A FolderRequest is about a folder of the node that is asked.
type FolderRequest struct {
	Folder string `json:"folder"`
	// Replaces names the store that the disk replaces. It is required to create a
	// store in a directory whose previous store is missing.
	Replaces cluster.StoreID `json:"replaces,omitempty"`
}

// A Disk is a disk of the node that is asked.
type Disk struct {
	Folder string          `json:"folder"`
	Store  cluster.StoreID `json:"store"`
	Before bool            `json:"before,omitempty"` // it was in use before
}

// A RebalanceRequest asks for the stores to be evened out.
type RebalanceRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only say what would be moved
	Stop   bool `json:"stop,omitempty"`
}

// VolumeMoves are the moves of a volume's replica sets.
type VolumeMoves struct {
	Volume string        `json:"volume"`
	Moves  []repair.Move `json:"moves"`
}

// Consequences says in a sentence each what would not go on, or would be lost.
// None: nothing.
type Consequences struct {
	Reasons []string `json:"reasons"`
	// Node and Path locate a removed store that was still open. They are empty for any other,
	// whose path may hold another store by now.
	Node cluster.NodeID `json:"node,omitempty"`
	Path string         `json:"path,omitempty"`
}
