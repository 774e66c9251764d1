package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

const (
	// firstBackupWithin is how long a new volume may lack a backup before that is a problem.
	firstBackupWithin = 5 * time.Minute
	// lastingFailures is the number of failed attempts, over 30 s or more, that makes a problem.
	lastingFailures = 6
)

// findInnerJob returns the job that backs up a volume for the one at the location outer, and the
// volume's name in its location.
func findInnerJob(jobs []Status, outer string, id cluster.VolumeID) (_ Status, name string, ok bool) {
	for _, j := range jobs {
		rest, below := strings.CutPrefix(j.Location, InnerLocations(outer))
		name, hasID := strings.CutSuffix(rest, fmt.Sprint("-", id))
		if j.Type == TypeBackup && below && hasID && registry.CheckName(name, registry.MaxVolumeName) == nil {
			return j, name, true
		}
	}
	return Status{}, "", false
}

// Uncovered says why the job's schedule does not protect a live volume that has some jobs, or returns "".
func (j *ClusterJob) Uncovered(v registry.Volume, jobs []Status, now cluster.Time) string {
	_, standby := FollowingJob(jobs)
	if standby || isExcluded(jobs, InnerLocations(j.Spec.Location.Name)) || j.Spec.Every == 0 {
		return ""
	}
	own, _, exists := findInnerJob(jobs, j.Spec.Location.Name, v.ID)
	var reason string
	switch {
	case exists && own.State == Failed:
		reason = "its job has failed"
	case exists && own.State != Running && own.Options.Every == 0 && !j.waiting():
		reason = "its job was cancelled"
	case time.Duration(now-max(v.Created, v.Since)).Abs() < firstBackupWithin:
		return ""
	case own.Last == nil:
		reason = "it has no finished backup there"
	case !slices.Contains(j.Volumes, v.ID):
		reason = "the last backup of the configuration does not list it"
	case own.LagProblem() != "":
		reason = "its last backup was taken at " + own.Last.Time.Format(time.RFC3339)
	default:
		return ""
	}
	return fmt.Sprintf("the backups of the cluster at %q do not cover volume %s: %s", j.Spec.Location.Name, v.Name, reason)
}

// Stale describes a backup of the configuration that is too old for its schedule, or returns "".
func (j *ClusterJob) Stale() string {
	if s := j.Status(0); s.LagProblem() == "" {
		return ""
	}
	return fmt.Sprintf("the backups of the cluster at %q have its configuration of %s", j.Spec.Location.Name, j.Last.Time.Format(time.RFC3339))
}

// Failing describes a lasting failure of the job, or returns "".
func (j *ClusterJob) Failing() string {
	if j.Failures < lastingFailures {
		return ""
	}
	return fmt.Sprintf("the backup of the cluster to %q fails: %s", j.Spec.Location.Name, j.Error)
}
