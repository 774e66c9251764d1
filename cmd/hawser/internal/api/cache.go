package api

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
)

// A NodeCache is the usage of a node's caches.
type NodeCache struct {
	Node cluster.NodeID `json:"node"`
	warm.Tiers
	Error string `json:"error,omitempty"`
}

// A WarmRequest preloads or unpins the files at or below Path.
type WarmRequest struct {
	FilePath               // empty with Unpin: everything
	Nodes    []string      `json:"nodes,omitempty"` // empty: all of the volume's pool with the nfs role
	Pin      bool          `json:"pin,omitempty"`
	TTL      time.Duration `json:"ttl_ns,omitempty"` // pins for this long
	Unpin    bool          `json:"unpin,omitempty"`
}

// A WarmResult is what one node has completed of a WarmRequest.
type WarmResult struct {
	NodeCache
	warm.Counts
	Share warm.Share `json:"share,omitzero"`
}

// A CancelWarmRequest selects the warm-ups that users have started at or below a path.
type CancelWarmRequest struct {
	FilePath
	UID *uint32 `json:"uid,omitempty"` // nil: of all users
}
