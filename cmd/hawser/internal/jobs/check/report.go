package check

import "github.com/hawserfs/hawser/cluster"

// Request says how much a check looks at.
type Request struct {
	Data bool `json:"data"` // read every copy and verify its checksums
}

// A Event is a line of a check's answer. One of its members is set.
type Event struct {
	Problem  string   `json:"problem,omitempty"`
	Progress string   `json:"progress,omitempty"`
	Done     *Summary `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"`
}

// A Summary ends a check.
type Summary struct {
	Volumes  int    `json:"volumes"`
	Inodes   uint64 `json:"inodes"`
	Blobs    uint64 `json:"blobs"`
	Copies   uint64 `json:"copies"`
	Problems uint64 `json:"problems"`
	// Unused counts copies of blobs that no file uses. They are no problem: the
	// leader of the volume's group deletes them in time.
	Unused uint64 `json:"unused"`
	// Misplaced counts copies on stores that the blob has moved away from. They
	// are no problem either, and go in time.
	Misplaced uint64 `json:"misplaced,omitempty"`
	// Skipped are the stores that could not be looked at.
	Skipped []cluster.StoreID `json:"skipped,omitempty"`
	// Replicas counts the metadata replicas that were compared, over all groups.
	Replicas int `json:"replicas,omitempty"`
	// NotCompared names the replicas that were not compared, each with the reason.
	NotCompared []string `json:"not_compared,omitempty"`
	// RemoteBlobs counts the blobs that were checked in object storage.
	RemoteBlobs uint64 `json:"remote_blobs,omitempty"`
	// SkippedRemotes says which were not, each with the reason.
	SkippedRemotes []string `json:"skipped_remotes,omitempty"`
}
