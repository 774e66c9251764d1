package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// A ScrubRequest selects what to scrub: the files at and below a path, the stores of a node, or
// one store. An empty request selects all stores.
type ScrubRequest struct {
	*FilePath
	Node  cluster.NodeID  `json:"node,omitempty"`
	Store cluster.StoreID `json:"store,omitempty"`
}

// A ScrubEvent is one line of a scrub's response. Exactly one field is set.
type ScrubEvent struct {
	Problem  string        `json:"problem,omitempty"`
	Progress string        `json:"progress,omitempty"`
	Done     *ScrubSummary `json:"done,omitempty"`
	Error    string        `json:"error,omitempty"`
}

// A ScrubSummary is the result of a scrub.
type ScrubSummary struct {
	scrub.Counts
	Stores []cluster.StoreID `json:"stores"`
	// Skipped lists the stores whose scrub could not be completed.
	Skipped []cluster.StoreID `json:"skipped,omitempty"`
}

// NodeScrubs holds the scrub status of a node's stores.
type NodeScrubs struct {
	Node   cluster.NodeID `json:"node"`
	Stores []scrub.Status `json:"stores"`
	Error  string         `json:"error,omitempty"` // set if the node could not be queried
}

// A File describes a file and the location of its data.
type File struct {
	FilePath
	Volume  string         `json:"volume"`
	Ino     uint64         `json:"ino"`
	Type    string         `json:"type"`
	Size    uint64         `json:"size"`
	Used    uint64         `json:"used"`
	Class   string         `json:"class"`
	Extents []FileExtent   `json:"extents,omitempty"`
	Blobs   []FileBlob     `json:"blobs,omitempty"`
	Health  FileRedundancy `json:"health"`
	// A very large file lists only its first extents, their blobs, and the first blobs that lack a copy.
	// These fields count the rest. Health covers all blobs.
	OmittedExtents int `json:"omitted_extents,omitempty"`
	OmittedBlobs   int `json:"omitted_blobs,omitempty"`
}

// A FileRedundancy counts a file's blobs by how many of their copies are usable.
type FileRedundancy struct {
	Whole    int `json:"whole"`    // all copies
	Degraded int `json:"degraded"` // enough to read the blob
	Lost     int `json:"lost"`     // too few to read the blob
}

// A FileExtent is a range of a file.
type FileExtent struct {
	Off    uint64 `json:"off"`
	Len    uint64 `json:"len"`
	Inline bool   `json:"inline,omitempty"` // the data is stored in the volume's metadata
	Blob   string `json:"blob,omitempty"`
	At     uint32 `json:"at,omitempty"` // offset in the blob
}

// A FileBlob is a blob to which a file's extents refer.
type FileBlob struct {
	Blob   string               `json:"blob"`
	Len    uint32               `json:"len"`
	CRC    uint32               `json:"crc32c"`
	Refs   uint32               `json:"refs"`
	Set    cluster.ReplicaSetID `json:"replica_set"`
	State  string               `json:"state"`          // of the replica set
	Code   string               `json:"code,omitempty"` // if set, the copies are shards of this erasure code
	Need   int                  `json:"need"`           // copies or shards needed to read the blob
	Copies []FileCopy           `json:"copies"`
	// A blob in object storage has a remote and a key, no replica set, and one copy without
	// a store. Its State is offloaded or imported.
	Remote string `json:"remote,omitempty"`
	Key    string `json:"key,omitempty"`
	// Encryption names the key that the object is encrypted with, if any.
	Encryption string `json:"encryption,omitempty"`
}

// A FileCopy is a copy of a blob, or a shard of it.
type FileCopy struct {
	Store  cluster.StoreID `json:"store"`
	Node   cluster.NodeID  `json:"node"`
	Shard  uint8           `json:"shard,omitempty"`
	Health string          `json:"health"` // ok, verified, missing, damaged, down, not reached, or other
	Why    string          `json:"why,omitempty"`
	// There reports that the copy passed the checks that were made.
	There bool `json:"there"`
}
