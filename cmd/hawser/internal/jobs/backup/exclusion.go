package backup

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// TypeExclusion is the type of a record that never runs. It keeps its volume out of the backups of a cluster or of
// an outer volume, and is named after their location. It is separate from the volume's backup job, because
// it can precede that job and must outlast it. Stores.Include and the job itself both obey it.
const TypeExclusion = "exclusion"

// A Root has the permissions of an excluded volume's root, which a restore gives to the empty volume.
type Root struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// rootOf returns permissions that grant nobody more than the root of v does.
func rootOf(v volume.View) Root {
	a, _ := v.Inode(cluster.RootIno)
	if a.ACL != "" { // it may deny some users what the mode shows
		a.Mode &^= 0o077
	}
	return Root{Mode: a.Mode, UID: a.UID, GID: a.GID}
}

// noteExclusion completes j from all jobs of its volume, whose backups would be at an inner location.
func (j *Junction) noteExclusion(jobs []Status, location string) {
	exclusion, excluded := FindExclusion(jobs, location)
	j.Excluded, j.Root = excluded, exclusion.Root
}

// isWithin reports whether location is that of an inner volume of the backups at outer, at any depth.
func isWithin(location, outer string) bool { return strings.HasPrefix(location, InnerLocations(outer)) }

// FindExclusion returns what keeps a volume from being backed up to an inner location, given all its jobs.
func FindExclusion(jobs []Status, location string) (_ Status, ok bool) {
	i := slices.IndexFunc(jobs, func(j Status) bool { return j.Type == TypeExclusion && isWithin(location, j.Location) })
	if i < 0 {
		return Status{}, false
	}
	return jobs[i], true
}

func isExcluded(jobs []Status, location string) bool {
	_, excluded := FindExclusion(jobs, location)
	return excluded
}

// OuterLocation returns the location of the backups for which a job backs up the volume with an id, or "".
func OuterLocation(job Status, id cluster.VolumeID) string {
	prefix := strings.TrimSuffix(job.Location[:strings.LastIndex(job.Location, "/")+1], innerPrefix)
	if prefix != "/" {
		prefix = strings.TrimSuffix(prefix, "/")
	}
	if _, _, ok := findInnerJob([]Status{job}, prefix, id); !ok {
		return ""
	}
	return prefix
}

// Exclude keeps v out of the backups at the location outer. The caller cancels the job that v has there.
func Exclude(ctx context.Context, v Volume, outer string) (Status, error) {
	j, err := durable.Update(ctx, v, volume.JobKey{Type: TypeExclusion, Name: outer}, func(j *volume.Job) error {
		j.State = volume.JobDone
		return nil
	})
	return describe(v, &j), err
}

// StopExcluded cancels the jobs of v within the backups at outer, and deletes their snapshots.
func StopExcluded(ctx context.Context, v Volume, outer string) error {
	for _, j := range Statuses(v) {
		if j.Type != TypeBackup || !isWithin(j.Location, outer) {
			continue
		}
		if err := Cancel(ctx, v, j, false); err != nil {
			return err
		}
		if err := deleteSnapshots(ctx, v, j.ID, math.MaxUint32); err != nil {
			return err
		}
	}
	return nil
}

// EndExclusions lets v into the backups at a location again, which is that of an outer job or of the volume's own.
func EndExclusions(ctx context.Context, v Volume, location string) error {
	for _, j := range v.View().Jobs(TypeExclusion) {
		if j.Name != location && !isWithin(j.Name, location) && !isWithin(location, j.Name) {
			continue
		}
		if err := v.Commit(ctx, volume.DeleteJob{JobKey: j.JobKey, ID: j.ID}); err != nil {
			return err
		}
	}
	return nil
}
