package migrate

import (
	"encoding/json"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// JobType is the type of a migration's job record. The record's name is the inode number of the
// destination, which survives a rename. It stays after a pass, for the next one.
const JobType = "migrate"

// The default and the limits of Options.
const (
	DefaultParallel = 16
	MaxParallel     = 128
	maxExcludeBytes = 16 << 10
)

// Options are the choices for one pass.
type Options struct {
	Delete    bool     `json:"delete,omitempty"`
	Verify    bool     `json:"verify,omitempty"`
	Overwrite bool     `json:"overwrite,omitempty"`  // also replace and delete what clients have created or changed
	Exclude   []string `json:"exclude,omitempty"`    // see Spec.excludes
	Rate      uint64   `json:"rate,omitempty"`       // bytes per second, for all nodes together
	Parallel  int      `json:"parallel,omitempty"`   // tasks on each node
	FilesFrom bool     `json:"files_from,omitempty"` // the pass waits for a list of changes, and visits only that
	IDMaps
}

// Check returns EINVAL for invalid options.
func (o *Options) Check() error {
	if o.Parallel < 0 || o.Parallel > MaxParallel {
		return cluster.EINVAL.Errorf("--parallel must be between 1 and %d", MaxParallel)
	}
	return checkExclude(o.Exclude)
}

// A Spec says what to migrate. It is stored in JSON.
type Spec struct {
	source.Location
	Fingerprint string         `json:"fingerprint"`    // source.Fingerprint.Root
	Node        cluster.NodeID `json:"node,omitempty"` // that has a local source
	Root        cluster.Ino    `json:"root"`
	Path        string         `json:"path"` // of Root, for display
	Options
	// RsyncPatterns gives Exclude the meaning of glob.MatchPath. Every new pass has it.
	RsyncPatterns bool `json:"rsync_patterns,omitempty"`

	safety.Settings
	Origin source.Origin `json:"origin,omitzero"`
	// Recognized says that the source is known to be the right one. Baseline is the number of entries
	// that the last finished pass has found, or 0. Begin sets both.
	Recognized bool   `json:"recognized,omitempty"`
	Baseline   uint64 `json:"baseline,omitempty"`
	// Nested says that the first pass has found entries in another migration's copy. Begin sets it.
	Nested bool `json:"nested,omitempty"`

	Pass    uint64       `json:"pass"`              // set by Begin
	Started cluster.Time `json:"started"`           // set by Begin
	Attempt uint64       `json:"attempt,omitempty"` // makes the Spec of each attempt unique
}

// Totals describe the part of the source that a pass has finished.
type Totals struct {
	Files       uint64 `json:"files"` // names of anything but directories
	Directories uint64 `json:"directories"`
	Bytes       uint64 `json:"bytes"`
	Verified    uint64 `json:"verified_bytes"`
	Failed      uint64 `json:"failed"`  // entries that are not up to date because of an error or a conflict
	Changed     uint64 `json:"changed"` // entries that changed in the source while they were read
	Lossy       uint64 `json:"lossy"`   // entries that were skipped, or copied without some attribute
	// Skipped counts the part of Lossy that was not copied at all. Earlier releases ignore it.
	Skipped uint64 `json:"skipped,omitempty"`
	// Mounts counts the part of Skipped that is other file systems without a migration of their own, or junctions.
	Mounts uint64 `json:"skipped_mounts,omitempty"`
}

// Outstanding returns the number of entries that make a pass incomplete.
func (t *Totals) Outstanding() uint64 { return t.Failed + t.Changed + t.Mounts }

func (t *Totals) add(o Totals) {
	*t = Totals{
		t.Files + o.Files, t.Directories + o.Directories, t.Bytes + o.Bytes, t.Verified + o.Verified,
		t.Failed + o.Failed, t.Changed + o.Changed, t.Lossy + o.Lossy, t.Skipped + o.Skipped, t.Mounts + o.Mounts,
	}
}

// Work counts the changes of a pass. A crash can lose those of its last second.
type Work struct {
	Copied      uint64 `json:"copied"` // files and hard links
	CopiedBytes uint64 `json:"copied_bytes"`
	Updated     uint64 `json:"updated"` // files of which only attributes changed
	Removed     uint64 `json:"removed"`
	Repaired    uint64 `json:"repaired"` // files that differed, and were copied again

	Moved uint64 `json:"moved,omitempty"` // directories that were renamed
}

func (w *Work) add(o Work) {
	*w = Work{
		w.Copied + o.Copied, w.CopiedBytes + o.CopiedBytes, w.Updated + o.Updated, w.Removed + o.Removed, w.Repaired + o.Repaired,
		w.Moved + o.Moved,
	}
}

// A Phase is a stage of a pass. The values are stored.
type Phase string

// The phases, in order. The first and the third delete notes.
const (
	Starting  Phase = "starting"
	Copying   Phase = "copying"
	Finishing Phase = "finishing"
	Done      Phase = "done"
)

// A Cursor is the progress of a pass. It is stored in JSON.
type Cursor struct {
	Phase Phase `json:"phase"`
	Totals
	Work
	Waiting uint64 `json:"waiting_deletions,omitempty"` // entries whose deletion is held or paused
}

// A Migration is a decoded job record.
type Migration struct {
	Job volume.Job
	Spec
	Cursor
}

// Active reports whether a pass is running, or waits for a retry.
func (x *Migration) Active() bool { return x.Job.Version != 0 && x.Job.State == volume.JobActive }

func jobKey(root cluster.Ino) volume.JobKey { return durable.DirKey(JobType, root) }

// Decode decodes a job record, which may be one that does not exist yet.
func Decode(j volume.Job) (x Migration, err error) {
	x.Job = j
	err = durable.Decode(j, &x.Spec, &x.Cursor)
	return x, err
}

// Title is a durable.Title that names a migration by the path with which its pass began, and any
// other job by its record.
func Title(j volume.Job) string {
	if j.Type == JobType {
		if x, err := Decode(j); err == nil {
			return x.Path
		}
	}
	return j.Name
}

func encode[T Spec | Cursor | Totals](v T) []byte {
	text, _ := json.Marshal(v) // these types always encode
	return text
}

// Find returns the migration into a directory, if it has one.
func Find(v volume.View, root cluster.Ino) (Migration, bool) {
	j, ok := v.Job(jobKey(root))
	x, err := Decode(j)
	return x, ok && err == nil
}

// All returns the migrations of a volume.
func All(v volume.View) (all []Migration) {
	for _, j := range v.Jobs(JobType) {
		if x, err := Decode(j); err == nil {
			all = append(all, x)
		}
	}
	return all
}

// Unfinished returns the destinations of the active migrations.
func Unfinished(v volume.View) (roots []cluster.Ino) {
	for _, x := range All(v) {
		if x.Active() {
			roots = append(roots, x.Root)
		}
	}
	return roots
}
