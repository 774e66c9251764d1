package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	junctionsPrefix = "junctions/"
	innerPrefix     = "volumes/"
	// innerDelay postpones the schedule of an inner volume, so that the outer job's request comes first.
	// The two schedules would otherwise drift apart, and keep backups of different times.
	innerDelay = MinEvery / 2
)

// A Junction is one that a volume had when a backup's snapshot was taken.
type Junction struct {
	Path   []byte           `json:"path_base64"` // in the outer volume, such as "/a/b"
	Volume string           `json:"volume"`
	ID     cluster.VolumeID `json:"volume_id"`
	// Follows is set for a standby, which has no backups of its own. It is the location that the volume follows.
	Follows string `json:"follows,omitempty"`
	// Excluded means that the backup has left the volume out on request. Its location may have earlier backups.
	Excluded bool `json:"excluded,omitempty"`
	Root     Root `json:"root,omitzero"` // of an excluded volume
	// Until is the time of the volume's last snapshot before this backup, by that volume's clock. No later
	// backup of the volume belongs to this one. Repository.Junctions sets it, and the stored lists lack it.
	Until time.Time `json:"until,omitzero"`
}

// IsBackedUp reports whether the backup that lists j is meant to have the files of its volume.
func (j *Junction) IsBackedUp() bool { return j.Follows == "" && !j.Excluded }

// FollowingJob returns the job that makes a volume a standby, given all its jobs.
func FollowingJob(jobs []Status) (_ Status, ok bool) {
	i := slices.IndexFunc(jobs, func(j Status) bool { return j.Type == TypeRestore && j.Options.Follow })
	if i < 0 {
		return Status{}, false
	}
	return jobs[i], true
}

// InnerLocation returns the location of an inner volume's backups, given the Location.Name of the
// outer one's. The id tells apart the volumes that have had the same name.
func InnerLocation(outer, name string, id cluster.VolumeID) string {
	return fmt.Sprintf("%s%s-%d", InnerLocations(outer), name, id)
}

// InnerLocations returns the prefix of the locations of all inner volumes, at any depth.
func InnerLocations(outer string) string {
	isWholeRemote := !path.IsAbs(outer) && strings.Index(outer, ":") == len(outer)-1
	if isWholeRemote || outer == "/" {
		return outer + innerPrefix
	}
	return outer + "/" + innerPrefix
}

// defaultJunctions makes the backup job j include junctions, unless that is decided, and reports whether it has changed s.
// A job of the cluster's backups stays as it is, because those have every volume already.
func (s *Spec) defaultJunctions(j *volume.Job) bool {
	if s.Junctions || s.OmitJunctions || s.Outer != (outerRequest{}) {
		return false
	}
	_, c, _ := decodeJob(j)          // the caller has decoded it
	s.OmitJunctions = c.Included > 0 // a user has turned the option on, and off again
	s.Junctions = !s.OmitJunctions
	return true
}

// DefaultJunctions gives the default to the backup schedules that release 0.7 has stored. If the volume has
// junctions, each takes a backup at once. A conflict with another change of the job leaves the work to the next call.
func DefaultJunctions(ctx context.Context, v Volume) error {
	for _, j := range v.View().Jobs(TypeBackup) {
		var s Spec
		if json.Unmarshal(j.Spec, &s) != nil || j.State != volume.JobActive || s.Every == 0 || !s.defaultJunctions(&j) {
			continue
		}
		if s.Junctions && v.View().ContainsJunction(cluster.RootIno) {
			s.Request++
		}
		j.Spec, j.Due = marshal(s), 0
		if _, err := v.PutJob(ctx, j); err != nil && !errors.Is(err, cluster.ECONFLICT) {
			return err
		}
	}
	return nil
}

// listJunctions describes the volume's junctions. A volume that does not answer is not listed as a
// standby, so a restore reports its lack of backups as an error.
func (t *task) listJunctions(ctx context.Context) ([]Junction, error) {
	volumes, err := t.Inner(ctx)
	if err != nil {
		return nil, err
	}
	list := make([]Junction, len(volumes))
	inner.InParallel(ctx, len(volumes), func(ctx context.Context, i int) error {
		v := volumes[i]
		jobs, err := t.JobsOf(ctx, v.Name)
		following, _ := FollowingJob(jobs)
		list[i] = Junction{Path: []byte(v.Path), Volume: v.Name, ID: v.ID, Follows: following.Location}
		list[i].noteExclusion(jobs, InnerLocation(t.spec.Location.Name, v.Name, v.ID))
		return err // includeInner reports the volume
	})
	return list, nil
}

// storeJunctions uploads the list of the volume's junctions, and returns its name. Equal lists
// have equal names, so a deposed leader can only write the same bytes.
func (t *task) storeJunctions(ctx context.Context, overwrite bool) (name string, _ error) {
	list, err := t.listJunctions(ctx)
	if err != nil {
		return "", err
	}
	return t.repo.putJunctions(ctx, list, overwrite)
}

func (r *Repository) putJunctions(ctx context.Context, list []Junction, overwrite bool) (name string, _ error) {
	body := marshal(list)
	sum := sha256.Sum256(slices.Concat(marshal(r.header), body)) // an encrypted header is secret, so a name confirms no guess
	name = fmt.Sprintf("%x", sum[:16])
	object := wrap(junctionsPrefix+name, body)
	if len(object) > maxObject {
		return "", fmt.Errorf("the paths of the volume's %d junctions exceed %d bytes: remove or shorten some", len(list), maxObject)
	}
	exists, err := r.exists(ctx, junctionsPrefix+name)
	if err != nil || exists && !overwrite {
		return name, err
	}
	return name, r.put(ctx, junctionsPrefix+name, object)
}

// snapshotWithJunctions takes the snapshot of a new backup. If the job includes junctions, it also
// stores those that the snapshot has: pins are not part of it, so they must not change meanwhile.
func (t *task) snapshotWithJunctions(ctx context.Context, s *source, name string) (_ volume.SnapshotID, err error) {
	pins := t.Volume.View().Junctions()
	if t.spec.Junctions {
		if s.Junctions, err = t.storeJunctions(ctx, s.Full); err != nil {
			return 0, fmt.Errorf("store the junctions: %w", err)
		}
	}
	id, err := t.Volume.CreateSnapshot(ctx, name)
	if err != nil {
		return 0, fmt.Errorf("create a snapshot: %w", err)
	}
	if t.spec.Junctions && !slices.EqualFunc(pins, t.Volume.View().Junctions(), func(a, b volume.Junction) bool { return a.ID == b.ID }) {
		changed := errors.New("a junction was added or removed, so the backup starts again")
		return 0, errors.Join(changed, t.Volume.Commit(ctx, volume.DeleteSnapshot{ID: id}))
	}
	return id, nil
}

// readJunctions returns a stored list.
func (r *Repository) readJunctions(ctx context.Context, name string) ([]Junction, error) {
	list, err := r.bucket.getJSON[[]Junction](ctx, junctionsPrefix+name)
	if err != nil {
		return nil, err
	}
	for _, j := range list {
		at := string(j.Path)
		if at == "/" || at != path.Clean("/"+at) || registry.CheckName(j.Volume, registry.MaxVolumeName) != nil {
			return nil, r.damaged(junctionsPrefix+name, "malformed")
		}
	}
	return list, nil
}

// Junctions describes what a backup includes.
type Junctions struct {
	Location string `json:"location"`
	Backup   Backup `json:"backup"`
	// Included is false if the backup was made without junctions. Omitted then has their paths and ids, if they are known.
	Included  bool       `json:"included"`
	Junctions []Junction `json:"junctions"`
	Omitted   []Junction `json:"omitted,omitempty"`
	// Directory is set for an archive. It is a path within the volume.
	Directory []byte `json:"directory_base64,omitempty"`
}

// Junctions returns the junctions of a backup. 0 means the newest.
func (r *Repository) Junctions(ctx context.Context, number uint64) (Junctions, error) {
	m, err := r.find(ctx, number)
	if err != nil {
		return Junctions{}, err
	}
	found := Junctions{Location: r.location.Name, Backup: Backup{Number: m.Number, Summary: m.Summary}, Included: m.Junctions != ""}
	found.Directory = r.header.directory()
	saved, err := r.readSettings(ctx, m)
	if err != nil && !errors.Is(err, errDamaged) { // also if the backup has no settings; its files can be restored without them
		return found, err
	}
	if !found.Included {
		found.Omitted = saved.Junctions
		return found, nil
	}
	found.Junctions, err = r.readJunctions(ctx, m.Junctions)
	for i, j := range found.Junctions {
		found.Junctions[i].Until = cmp.Or(m.Until[j.ID], saved.Until[j.ID], m.Time.Add(oldInnerLag))
	}
	return found, err
}

// InnerLocations returns the locations of the volumes that any backup has had in its junctions,
// also a pruned or unfinished one. It skips a damaged list, which verify reports if a backup needs it.
func (r *Repository) InnerLocations(ctx context.Context) ([]string, error) {
	locations := []string{}
	for o, err := range objstore.All(ctx, r.store, r.prefix+junctionsPrefix, "") {
		if err != nil {
			return nil, err
		}
		list, err := r.readJunctions(ctx, strings.TrimPrefix(o.Key, r.prefix+junctionsPrefix))
		if err != nil && !errors.Is(err, errDamaged) {
			return nil, err
		}
		for _, j := range list {
			locations = append(locations, InnerLocation(r.location.Name, j.Volume, j.ID))
		}
		slices.Sort(locations)
		locations = slices.Compact(locations)
	}
	return locations, nil
}

// An Inclusion is the request of an outer volume's backup job to an inner volume.
type Inclusion struct {
	Volume   string           `json:"volume"`
	VolumeID cluster.VolumeID `json:"volume_id"`
	Location string           `json:"location"`
	Options  Options          `json:"options"`
	Outer    outerRequest     `json:"outer"`
	// Full means that Outer is for a full backup, and has not reached all inner volumes yet. A
	// volume that joins later must not take it for consent to replace newer backups.
	Full bool `json:"full,omitempty"`
	// Plain means that the backups of the whole cluster were requested with NoKey, so a new destination inherits no key.
	Plain bool `json:"plain,omitempty"`
	// Due means that the outer job is about to take a backup, so the volume takes one too, unless it has a recent one.
	Due bool `json:"due,omitempty"`
}

// featureDue is the feature of Inclusion.Due.
var featureDue = fsm.Feature{Name: "inner volumes that follow the outer schedule", Level: cluster.Level12}

// mayAskForBackups reports whether a job may set Inclusion.Due. The retries of a failing job must not displace older backups.
func mayAskForBackups(level cluster.Level, failures uint32) bool {
	return level >= featureDue.Level && failures == 0
}

// innerTimes collects Junction.Until for the inner volumes of one backup.
type innerTimes struct {
	mu    sync.Mutex
	taken map[cluster.VolumeID]time.Time
}

// await records the time of an included volume's last snapshot. It first waits for a snapshot that is
// requested, until ctx ends. A volume that is still sending an earlier backup is not asked for another.
func (x *innerTimes) await(ctx context.Context, calls InnerCalls, req Inclusion) {
	pause := wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}
	for {
		jobs, _ := calls.JobsOf(ctx, req.Volume) // without an answer, the outer backup's own time decides
		i := slices.IndexFunc(jobs, func(j Status) bool { return j.Type == TypeBackup && j.Location == req.Location })
		if i < 0 {
			return
		}
		if !jobs[i].Starting || !pause.Sleep(ctx) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.taken[req.VolumeID] = jobs[i].Taken
			return
		}
	}
}

func newInnerTimes() *innerTimes { return &innerTimes{taken: map[cluster.VolumeID]time.Time{}} }

// of returns Junction.Until for the volumes of a backup that is taken at a time.
func (x *innerTimes) of(list []Junction, at time.Time) map[cluster.VolumeID]time.Time {
	until := map[cluster.VolumeID]time.Time{}
	for _, j := range list {
		until[j.ID] = cmp.Or(x.taken[j.ID], at)
	}
	return until
}

// An outerRequest identifies the latest request to the outer job, so that it takes effect once.
type outerRequest struct {
	Job     uint64 `json:"job"`
	Request uint64 `json:"request,omitempty"`
	Archive bool   `json:"archive,omitempty"` // Spec.isArchive of the outer job
}

// includeInner passes the job's options and requests on to the inner volumes. The cursor keeps which
// have not received them, because the job's error lasts only until its next progress.
func (t *task) includeInner(ctx context.Context) error {
	missed := ""
	if err := t.askInner(ctx, nil); err != nil {
		missed = fmt.Sprintf("the backup covers its other volumes, but misses %.2000v", err)
	}
	if missed == t.cursor.Missed {
		return nil
	}
	t.cursor.Missed = missed
	return t.run.Note(ctx, marshal(t.cursor))
}

// askInner sends an Inclusion to each inner volume. It has a retention only after its grace period.
// Before a backup, times is not nil, and gets the times of their snapshots.
func (t *task) askInner(ctx context.Context, times *innerTimes) error {
	j := t.run.Job()
	spec, _, err := decodeJob(&j) // t.spec has defaults in place of the options that are not set
	if err != nil || !spec.Junctions {
		return err
	}
	req := Inclusion{
		Options: spec.Options, Full: spec.FullRequest == spec.Request && t.cursor.Included < spec.Request,
		Outer: outerRequest{Job: j.ID, Request: spec.Request, Archive: spec.isArchive()},
		Due:   times != nil && mayAskForBackups(t.Host.Level(), j.Failures),
	}
	req.Options.Retention = spec.retentionAt(timeOf(t.Volume.ConfirmedTime()))
	return t.Inner.Each(ctx, func(ctx context.Context, v inner.Volume) error {
		req := req
		req.Volume, req.VolumeID, req.Location = v.Name, v.ID, InnerLocation(spec.Location.Name, v.Name, v.ID)
		err := t.Include(ctx, req)
		if err == nil && times != nil {
			times.await(ctx, t.InnerCalls, req)
		}
		return err
	})
}

// missedInner returns the error of a job that has not reached all inner volumes, or nil.
func (c *cursor) missedInner() error {
	if c.Missed == "" {
		return nil
	}
	return errors.New(c.Missed)
}

// Include sets up the backups of an inner volume, unless that is done. Nobody has confirmed its
// retention for this volume, so one that deletes existing backups waits for a grace period.
// A standby is left out until it is promoted, and an excluded volume until its exclusion ends.
// It fails with EEXIST while a recovery keeps the volume's job stopped.
func (s Stores) Include(ctx context.Context, v Volume, l Location, req Inclusion) error {
	jobs := Statuses(v)
	if _, standby := FollowingJob(jobs); standby || isExcluded(jobs, l.Name) {
		return nil
	}
	j, _ := v.View().Job(volume.JobKey{Type: TypeBackup, Name: l.Name})
	old, c, _ := decodeJob(&j) // configure reports an error
	want := req.Options
	if want.Key == "" { // a volume whose other backups are encrypted has chosen a key itself
		want.Key = old.Key
	}
	full := req.Outer != old.Outer && req.Full
	if !full {
		if err := s.checkIncludable(ctx, v, l); err != nil {
			return err
		}
	}
	idle := c.Pending == nil && c.Last != nil && c.Last.Request >= old.Request
	aged := idle && want.Every > 0 && timeOf(v.Now()).Sub(c.Last.Time) >= want.Every/2
	when := OnSchedule
	switch {
	case full:
		when = NowFull
	case req.Outer != old.Outer, req.Due && aged:
		when = Now
	case want == old.Options:
		return nil
	}
	change := changeWithGrace(ctx, v, func(o *Options) { *o = want })
	keyName := req.Options.Key
	if req.Plain && !old.Repository.Encrypted {
		keyName = NoKey
	}
	_, err := s.configure(ctx, v, "", l, when, keyName, func(r *Repository, spec *Spec) error {
		spec.Outer = req.Outer
		return change(r, spec)
	})
	return err
}
