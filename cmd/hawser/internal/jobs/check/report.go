package check

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Request selects how thorough a check is.
type Request struct {
	Data bool `json:"data"` // read every copy and verify its checksums
	// Lost only lists the files whose data is lost, or depends on a disk that counts as lost.
	Lost bool `json:"lost,omitempty"`
}

// An Event is one line of a check's response. Exactly one field is set.
type Event struct {
	Problem  string   `json:"problem,omitempty"`
	Progress string   `json:"progress,omitempty"`
	Done     *Summary `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"`
}

// A Summary is the result of a check.
type Summary struct {
	Volumes  int    `json:"volumes"`
	Inodes   uint64 `json:"inodes"`
	Blobs    uint64 `json:"blobs"`
	Copies   uint64 `json:"copies"`
	Problems uint64 `json:"problems"`
	// Unused counts the copies of blobs that no file uses. They are not a problem, because
	// garbage collection deletes them.
	Unused uint64 `json:"unused"`
	// Misplaced counts the copies left on stores from which the blob has moved. Garbage
	// collection deletes these too.
	Misplaced uint64 `json:"misplaced,omitempty"`
	// Skipped lists the stores that could not be checked.
	Skipped []cluster.StoreID `json:"skipped,omitempty"`
	// Replicas counts the metadata replicas that were compared, over all groups.
	Replicas int `json:"replicas,omitempty"`
	// NotCompared names the replicas that were not compared, each with the reason.
	NotCompared []string `json:"not_compared,omitempty"`
	// RemoteBlobs counts the blobs that were checked in object storage.
	RemoteBlobs uint64 `json:"remote_blobs,omitempty"`
	// SkippedRemotes names the remotes that were not checked, each with the reason.
	SkippedRemotes []string `json:"skipped_remotes,omitempty"`
	// LostFiles counts the problems that name a file whose data is lost or unavailable.
	LostFiles uint64 `json:"lost_files,omitempty"`
}

// Merge adds the summary of other volumes.
func (s *Summary) Merge(other Summary) {
	s.Volumes += other.Volumes
	s.Inodes += other.Inodes
	s.Blobs += other.Blobs
	s.Copies += other.Copies
	s.Problems += other.Problems
	s.Unused += other.Unused
	s.LostFiles += other.LostFiles
	s.Misplaced += other.Misplaced
	s.Replicas += other.Replicas
	s.RemoteBlobs += other.RemoteBlobs
	s.Skipped = union(s.Skipped, other.Skipped)
	s.NotCompared = append(s.NotCompared, other.NotCompared...)
	s.SkippedRemotes = union(s.SkippedRemotes, other.SkippedRemotes)
}

func union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
