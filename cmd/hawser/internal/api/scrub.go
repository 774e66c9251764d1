package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// A ScrubRequest says what is scrubbed: what is at a path and below, the stores
// of a node, one store, or, if it says nothing, all stores.
type ScrubRequest struct {
	Path  string          `json:"path,omitempty"`
	Node  cluster.NodeID  `json:"node,omitempty"`
	Store cluster.StoreID `json:"store,omitempty"`
}

// A ScrubEvent is a line of a scrub's answer. One of its members is set.
type ScrubEvent struct {
	Problem  string        `json:"problem,omitempty"`
	Progress string        `json:"progress,omitempty"`
	Done     *ScrubSummary `json:"done,omitempty"`
	Error    string        `json:"error,omitempty"`
}

// A ScrubSummary ends a scrub.
type ScrubSummary struct {
	scrub.Counts
	Stores []cluster.StoreID `json:"stores"`
	// Skipped are stores that could not be scrubbed to their end.
	Skipped []cluster.StoreID `json:"skipped,omitempty"`
}

// NodeScrubs are the scrubs of a node's stores.
type NodeScrubs struct {
	Node   cluster.NodeID `json:"node"`
	Stores []scrub.Status `json:"stores"`
	Error  string         `json:"error,omitempty"` // why it could not be asked
}

// A File is a file, with where its data is.
type File struct {
	Path    string         `json:"path"`
	Volume  string         `json:"volume"`
	Ino     uint64         `json:"ino"`
	Type    string         `json:"type"`
	Size    uint64         `json:"size"`
	Used    uint64         `json:"used"`
	Class   string         `json:"class"`
	Extents []FileExtent   `json:"extents,omitempty"`
	Blobs   []FileBlob     `json:"blobs,omitempty"`
	Health  FileRedundancy `json:"health"`
}

// A FileRedundancy counts a file's blobs by how many of their copies are there.
type FileRedundancy struct {
	Whole    int `json:"whole"`    // all copies
	Degraded int `json:"degraded"` // some
	Lost     int `json:"lost"`     // none, or too few
}

// A FileExtent is a range of a file.
type FileExtent struct {
	Off    uint64 `json:"off"`
	Len    uint64 `json:"len"`
	Inline bool   `json:"inline,omitempty"` // the bytes are in the volume's state
	Blob   string `json:"blob,omitempty"`
	At     uint32 `json:"at,omitempty"` // where in the blob
}

// A FileBlob is a blob that a file's extents are in.
type FileBlob struct {
	Blob   string               `json:"blob"`
	Len    uint32               `json:"len"`
	CRC    uint32               `json:"crc32c"`
	Refs   uint32               `json:"refs"`
	Set    cluster.ReplicaSetID `json:"replica_set"`
	State  string               `json:"state"`          // of the replica set
	Code   string               `json:"code,omitempty"` // its copies are shards of this erasure code
	Need   int                  `json:"need"`           // how many of the copies make up the blob
	Copies []FileCopy           `json:"copies"`
	// A blob in object storage has a remote and a key, no replica set, and one copy without
	// a store. Its State is offloaded or imported.
	Remote string `json:"remote,omitempty"`
	Key    string `json:"key,omitempty"`
}

// A FileCopy is a copy of a blob, or a shard of it.
type FileCopy struct {
	Store  cluster.StoreID `json:"store"`
	Node   cluster.NodeID  `json:"node"`
	Shard  uint8           `json:"shard,omitempty"`
	Health string          `json:"health"` // ok, verified, missing, damaged, down, or other
	Why    string          `json:"why,omitempty"`
	// There reports that the copy can be used, as far as was looked.
	There bool `json:"there"`
}
