package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/period"
)

// The types of job records. A record is named after its location, except for restoreKey
// and that of an extraction, which has the name of its target.
const (
	TypeBackup  = "backup"
	TypeRestore = "restore"
	TypeVerify  = "verify"
	TypePrune   = "prune"
	TypeExtract = "extract" // restores one file or tree
)

// Types lists the types of job records that a Worker runs.
var Types = []string{TypeBackup, TypeRestore, TypeVerify, TypePrune, TypeExtract}

var restoreKey = volume.JobKey{Type: TypeRestore, Name: "from backup"}

// Retention selects the backups that prune keeps. The zero value keeps all.
type Retention struct {
	Keep   uint32        `json:"keep,omitempty"`           // the newest ones
	Within time.Duration `json:"keep_within_ns,omitempty"` // and those this close to the newest
	// Periods also keeps the first backup of each of the last hours, days, weeks and months.
	Periods period.Counts `json:"keep_periods,omitzero"`
}

// Options are the settings of a job that a user chooses.
type Options struct {
	Rate  uint64        `json:"rate,omitempty"`     // bytes per second; 0: the default
	Every time.Duration `json:"every_ns,omitempty"` // between backups; 0: on request
	Retention
	Backup uint64        `json:"backup,omitempty"` // to restore (0: the newest) or verify (0: all)
	Follow bool          `json:"follow,omitempty"`
	MaxLag time.Duration `json:"max_lag_ns,omitempty"` // 0: derived from the source's schedule
	// Partial makes a restore leave out damaged file data instead of failing.
	Partial bool `json:"partial,omitempty"`
	// Key names an encryption key. For a backup job, it is that of the
	// repository. Other jobs find their key by its id, and a request that names one only insists on it.
	Key string `json:"encryption,omitempty"`
	// Junctions makes a backup job include the volumes in the junctions. OmitJunctions records that a user has
	// declined that default. Release 0.7 records no such choice.
	Junctions     bool `json:"junctions,omitempty"`
	OmitJunctions bool `json:"omit_junctions,omitempty"`
}

// A Spec is the stored description of a job.
type Spec struct {
	Options
	Location   Location `json:"location"`
	Repository header   `json:"repository"`
	Cluster    string   `json:"cluster,omitempty"` // the Stores.Cluster that may run a backup job
	// Request counts the requests for a backup. FullRequest is the last one for a full backup.
	Request     uint64 `json:"request,omitempty"`
	FullRequest uint64 `json:"full_request,omitempty"`
	Offline     bool   `json:"offline,omitempty"` // promote without reading the repository
	// VolumeSince is the registry.Volume.Since of the volume that holds a prune job, when that was requested.
	VolumeSince cluster.Time `json:"volume_since,omitempty"`
	Extraction  extraction   `json:"extraction,omitzero"`
	Grace       grace        `json:"grace,omitzero"`
	Claim       *keyClaim    `json:"key_claim,omitempty"`
	// PlainOnRequest means that a command has given NoKey.
	PlainOnRequest bool `json:"plain_on_request,omitempty"`
	// Outer is the last request of the job that includes this volume.
	Outer outerRequest `json:"outer,omitzero"`
	// Settings, of a restore, is set from its beginning or never, unless it has a Scope.
	Settings *SettingsRequest `json:"settings,omitempty"`
	// Delegated means that a prune job applies the retention of the backup job.
	Delegated bool `json:"delegated,omitempty"`
	// Unreachable means that a promotion expects the repository not to answer.
	Unreachable bool `json:"unreachable,omitempty"`
}

// A cursor is the stored state of a job.
type cursor struct {
	Last    *source `json:"last,omitempty"` // the last backup that was created
	Pending *source `json:"pending,omitempty"`
	// Abandoned is a backup that will never be published, and whose objects are being deleted.
	Abandoned *backupID `json:"abandoned,omitempty"`
	// Included is the last Spec.Request that all inner volumes have received.
	Included uint64 `json:"included,omitempty"`
	// Missed describes the inner volumes that the last attempt has not reached.
	Missed string `json:"missed,omitempty"`
	// Pruning means that a prune is unfinished, so objects may be left although no backup has expired.
	Pruning bool `json:"pruning,omitempty"`

	Target  *manifest   `json:"target,omitempty"` // being restored or verified
	After   position    `json:"after,omitzero"`
	Removed cluster.Ino `json:"removed,omitempty"` // the last inode that Target removes
	Reached *manifest   `json:"reached,omitempty"` // the last backup that was restored or verified
	Gaps    *Gaps       `json:"gaps,omitempty"`    // what the restore of Target has left out
	Staging staging     `json:"staging,omitzero"`
	// Placing is that of the record at After.
	Placing  placing       `json:"placing,omitzero"`
	Settings settingsState `json:"settings,omitzero"`

	Backups uint64   `json:"backups,omitempty"` // verified or pruned
	Next    uint64   `json:"next,omitempty"`    // the backup to verify after one with damaged metadata
	Damage  []string `json:"damage,omitempty"`  // that verify has found
	// Incomplete counts the verified backups that have gaps.
	Incomplete uint64 `json:"incomplete,omitempty"`
}

func decodeJob(j *volume.Job) (s Spec, c cursor, err error) {
	if len(j.Spec) > 0 {
		err = json.Unmarshal(j.Spec, &s)
	}
	if len(j.Cursor) > 0 && err == nil {
		err = json.Unmarshal(j.Cursor, &c)
	}
	if err != nil {
		err = fmt.Errorf("decode the job's record: %w", err)
	}
	return s, c, err
}

// A Volume is a volume's replicated state. Its commands return after View shows their effect.
type Volume interface {
	durable.Records
	Name() string
	Record() registry.Volume
	ConfirmedTime() cluster.Time // by which retentions and grace periods end
	Commit(context.Context, fsm.Body) error
	CreateSnapshot(ctx context.Context, name string) (volume.SnapshotID, error)
}

func timeOf(t cluster.Time) time.Time { return time.Unix(0, int64(t)).UTC() }

// A BlobReader fills dst from an offset of a blob. ENOBLOB can mean that the data has moved.
type BlobReader func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error

// ReadFile fills dst from an offset of a file. Holes read as zeros.
func (read BlobReader) ReadFile(ctx context.Context, v volume.View, ino cluster.Ino, off uint64, dst []byte) error {
	clear(dst)
	var inBlobs []volume.Extent // read afterwards, so that no iterator stays open during a transfer
	v.Extents(ino, off, off+uint64(len(dst)), func(e *volume.Extent) bool {
		if e.Blob == 0 {
			copy(dst[e.Off-off:], e.Bytes)
		} else {
			inBlobs = append(inBlobs, *e)
		}
		return true
	})
	for _, e := range inBlobs {
		if err := read(ctx, e.Blob, e.BlobOff, dst[e.Off-off:][:e.Len]); err != nil {
			return err
		}
	}
	return nil
}

// A Writer stores a volume's data. See vfs.Job.
type Writer interface {
	PutData(ctx context.Context, class cluster.Class, ino cluster.Ino, off uint64, data [][]byte) (volume.NewBlob, error)
	Propose(ctx context.Context, b fsm.Body, blobs []volume.NewBlob) ([]byte, error)
	Abandon(blobs []volume.NewBlob)
}

// tuning holds the sizes and intervals that tests reduce.
type tuning struct {
	batch      int           // bytes in memory
	fanout     int           // segments per index; a cursor must hold that many
	candidates int           // objects that prune lists at a time
	seek       int           // records that an extraction skips before it seeks instead
	checkpoint time.Duration // between saves
	poll       time.Duration // between a follower's listings
	prune      time.Duration // that a backup job spends on pruning at most, or half of its interval
}

var defaultTuning = tuning{batch: 32 << 20, fanout: 32, candidates: 1 << 20, seek: 100_000, checkpoint: 3 * time.Second, poll: 5 * time.Second, prune: time.Minute}

// A Worker runs the jobs of one volume.
type Worker struct {
	Volume   Volume
	ReadBlob BlobReader
	Writer   Writer
	Stores   Stores
	Host     Host
	Logger   *slog.Logger
	// Inner and InnerCalls serve the jobs with Options.Junctions.
	Inner inner.Lister
	InnerCalls

	tuning tuning
}

// InnerCalls run in the pool of an inner volume.
type InnerCalls struct {
	Include func(context.Context, Inclusion) error                     // runs Stores.Include
	JobsOf  func(ctx context.Context, volume string) ([]Status, error) // runs Statuses
}

// A task is one run of a job.
type task struct {
	Worker
	run      *durable.Run
	spec     Spec
	cursor   cursor
	progress volume.JobProgress
	saved    time.Time
	repo     *Repository
	// yielding paces the blobs that a restore stores, or the reads of a verification. It is nil if a fixed limit applies.
	yielding *pace.Yielding

	impatient  bool   // many attempts in a row have failed to read a file
	lastDamage string // that was logged
	prepared   []Form // for which the volume has replica sets
}

// Run is the durable.Handler for all Types.
func (w Worker) Run(ctx context.Context, run *durable.Run) (err error) {
	j := run.Job()
	t := &task{Worker: w, run: run, progress: j.Progress, saved: time.Now()}
	if t.spec, t.cursor, err = decodeJob(&j); err != nil {
		return durable.Permanent(err)
	}
	t.impatient = j.Failures >= patience && strings.Contains(j.Error, readFailure)
	t.tuning = cmp.Or(w.tuning, defaultTuning)
	t.limitRate(j.Type)
	t.Logger = w.Logger.With("volume", w.Volume.Name(), "location", t.spec.Location.Name)
	if j.Type == TypeRestore {
		return t.restore(ctx)
	}
	if j.Type == TypeBackup && isExcluded(Statuses(w.Volume), j.Name) { // an inclusion has raced with the exclusion, or its command has failed
		return Cancel(ctx, w.Volume, describe(w.Volume, &j), false)
	}
	if t.repo, err = t.Stores.reopen(ctx, &t.spec); err != nil {
		return err
	}
	switch j.Type {
	case TypeBackup:
		t.Inner = t.spec.Repository.innerVolumes(w.Inner)
		return t.backUp(ctx)
	case TypeVerify:
		t.repo.yielding = t.yielding
		return t.verify(ctx)
	case TypeExtract:
		return t.extract(ctx)
	}
	return t.prune(ctx)
}

// limitRate sets the limit of a job. Unless the user or a remote gives one, a restore or
// verification has a rate like that of repair, which grows with the disks and yields to clients.
func (t *task) limitRate(jobType string) {
	switch {
	case t.spec.Rate > 0 || t.spec.Location.Remote != 0:
	case jobType == TypeBackup || jobType == TypePrune:
		t.spec.Rate = DirectoryRate
	default:
		t.yielding = pace.NewYielding(pace.JobRate(t.Host.Disks()), t.Host.Busy)
	}
	if t.spec.Rate > 0 { // a slow job must reach checkpoints too
		t.tuning.batch = int(min(uint64(t.tuning.batch), t.spec.Rate))
	}
}

func (t *task) save(ctx context.Context) error {
	if t.yielding != nil { // disks come and go during a long job
		t.yielding.SetRate(pace.JobRate(t.Host.Disks()))
	}
	t.saved = time.Now()
	return t.run.Save(ctx, marshal(t.cursor), t.progress)
}

func (t *task) saveDue() bool { return time.Since(t.saved) >= t.tuning.checkpoint }

func (t *task) saveIfDue(ctx context.Context) error {
	if !t.saveDue() {
		return nil
	}
	return t.save(ctx)
}
