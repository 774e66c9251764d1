// Package importer presents the objects under a prefix of a remote as a sealed tree. An
// import is a durable job: it lists the objects, prunes the files whose objects are gone,
// seals the tree and, if asked, verifies and copies the data. It holds one page of objects at a time.
package importer

import (
	"context"
	"encoding/json"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// JobType is the type of an import's job record. The record's name is the root's inode
// number, which survives a rename. It stays after the import, for later refreshes.
const JobType = "import"

// A Volume commits commands. Its methods return after View shows their effect.
type Volume interface {
	durable.Records
	Commit(context.Context, fsm.Body) error
	ImportObjects(context.Context, volume.ImportObjects) ([]byte, error)
	PutJobWithSums(context.Context, volume.Job, []volume.BlobSums) (volume.Job, error)
}

// A Spec says what to import. It is stored in JSON.
type Spec struct {
	Remote cluster.RemoteID `json:"remote"`
	Prefix string           `json:"prefix"` // within the remote
	Root   cluster.Ino      `json:"root"`
	Copy   bool             `json:"copy"`
	Verify bool             `json:"verify,omitempty"` // Copy implies it
	Pass   uint64           `json:"pass"`             // set by Begin

	// For display.
	URL  string `json:"url"`
	Path string `json:"path"`

	safety.Settings // for the deletions of a refresh
}

// A Phase is a stage of an import. The values are stored.
type Phase string

// The phases, in order.
const (
	Listing   Phase = "listing"
	Pruning   Phase = "pruning"
	Sealing   Phase = "sealing"
	Verifying Phase = "verifying"
	Copying   Phase = "copying"
	Done      Phase = "done"
)

// Counts are the results of the latest import or refresh.
type Counts struct {
	Files    uint64 `json:"files"`
	Bytes    uint64 `json:"bytes"`
	Added    uint64 `json:"added"`
	Replaced uint64 `json:"replaced"`
	Removed  uint64 `json:"removed"`
	Copied   uint64 `json:"copied_bytes"`
	Skipped  uint64 `json:"skipped"`
	Verified uint64 `json:"verified_bytes,omitempty"`
	NoDigest uint64 `json:"without_digest,omitempty"` // verified objects whose first read is the reference
	// Archived counts the objects in an archive storage class. They get files too.
	Archived      uint64 `json:"archived,omitempty"`
	FirstArchived string `json:"first_archived_key,omitempty"` // below the imported prefix
	// MoreArchived are the next of those keys.
	MoreArchived []string `json:"more_archived_keys,omitempty"`
	// SkippedKeys are the first of the skipped objects.
	SkippedKeys []SkippedKey `json:"skipped_keys,omitempty"`
}

// A SkippedKey is an object that has no file.
type SkippedKey struct {
	Key    string `json:"key"` // below the imported prefix
	Reason string `json:"reason"`
}

// A Cursor is the position of an import. It is stored in JSON.
type Cursor struct {
	Phase Phase `json:"phase"`
	Counts
	After      []byte `json:"after,omitempty"`      // the last key that was listed
	Token      []byte `json:"token,omitempty"`      // the server's name for that position
	Found      bool   `json:"found,omitempty"`      // the listing had an object that can be a file
	Blocked    bool   `json:"blocked,omitempty"`    // a directory had the name of an object
	Relisted   bool   `json:"relisted,omitempty"`   // see run.prune
	Conversion uint64 `json:"conversion,omitempty"` // that copies the data
}

// An Import is a decoded job record.
type Import struct {
	Job volume.Job
	Spec
	Cursor
}

// Active reports whether the import is neither finished nor cancelled.
func (x *Import) Active() bool { return x.Job.Version != 0 && x.Job.State == volume.JobActive }

// Waiting returns the number of files whose deletion waits for confirmation.
func (x *Import) Waiting(v volume.View) uint64 {
	held := v.DeletionGuard(x.Job.JobKey).Held
	if !x.Active() || x.Phase != Pruning || !x.Brakes(held) {
		return 0
	}
	return held.Doomed
}

func jobKey(root cluster.Ino) volume.JobKey { return durable.DirKey(JobType, root) }

func decode(j volume.Job) (x Import, err error) {
	x.Job = j
	err = durable.Decode(j, &x.Spec, &x.Cursor)
	return x, err
}

func encode[T Spec | Cursor](v T) []byte {
	text, _ := json.Marshal(v) // these types always encode
	return text
}

// Find returns the import into a directory, if there has been one.
func Find(v volume.View, root cluster.Ino) (Import, bool) {
	j, ok := v.Job(jobKey(root))
	x, err := decode(j)
	return x, ok && err == nil
}

// All returns the imports of a volume.
func All(v volume.View) (all []Import) {
	for _, j := range v.Jobs(JobType) {
		if x, err := decode(j); err == nil {
			all = append(all, x)
		}
	}
	return all
}
