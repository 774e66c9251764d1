package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// clusterJobPrefix and the name of its location make the name of a ClusterJob's record.
const clusterJobPrefix = "backup "

// A ClusterJob backs up the whole cluster to one location.
type ClusterJob struct {
	ID        uint64 `json:"id"`
	Spec      Spec   `json:"spec"`
	Cancelled bool   `json:"cancelled,omitempty"`
	// OldKeys names the keys other than Spec.Key that the repository's header may have.
	OldKeys []string `json:"old_keys,omitempty"`

	// Reserved is the highest number that the job may have written. A higher one is another cluster's.
	Reserved uint64 `json:"reserved,omitempty"`
	// Served is the last Spec.Request that has a backup, and Included the last that all volumes have received.
	Served   uint64 `json:"served,omitempty"`
	Included uint64 `json:"included,omitempty"`
	// Scheduled is the time from which the schedule counts. A backup for a new volume does not change it.
	Scheduled time.Time `json:"scheduled,omitzero"`
	Last      *Backup   `json:"last,omitempty"`
	// Volumes has the volumes that Last restores, and Standbys those that it omits, which include the excluded ones.
	Volumes  []cluster.VolumeID `json:"volumes,omitempty"`
	Standbys []cluster.VolumeID `json:"standbys,omitempty"`

	Error    string `json:"error,omitempty"`
	Failures uint32 `json:"failures,omitempty"`
}

// ClusterJobs returns the jobs by location.
func ClusterJobs(v registry.View) (jobs []ClusterJob) {
	for _, r := range v.BackupRecords() {
		if strings.HasPrefix(r.Name, clusterJobPrefix) {
			j, err := decodeClusterRecord[ClusterJob](r)
			if err != nil {
				j = ClusterJob{Cancelled: true, Error: err.Error()}
			}
			jobs = append(jobs, j)
		}
	}
	return jobs
}

func (j *ClusterJob) waiting() bool { return min(j.Served, j.Included) < j.Spec.Request }

// Status describes the job, given the cluster's confirmed time.
func (j *ClusterJob) Status(confirmed cluster.Time) Status {
	s := Status{
		Volume: WholeCluster, ID: j.ID, Type: TypeBackup, Location: j.Spec.Location.Name, Remote: j.Spec.Location.Remote, Options: j.Spec.Options,
		Error: j.Error, Failures: j.Failures, Waiting: j.waiting(), Last: j.Last, PlainOnRequest: j.Spec.PlainOnRequest,
	}
	if j.Last != nil {
		s.setLag(j.Spec.Every)
	}
	if j.Spec.retentionAt(timeOf(confirmed)) != j.Spec.Retention {
		s.GraceUntil = j.Spec.Grace.Until
	}
	switch {
	case j.Cancelled && s.Waiting:
		s.State = Cancelled
	case j.Error != "":
		s.State = Retrying
	case s.Waiting:
		s.State = Running
	case j.Spec.Every > 0:
		s.State = Scheduled
	default:
		s.State = Done
	}
	return s
}

// A ClusterRequest asks for a backup of the whole cluster.
type ClusterRequest struct {
	Location Location
	Full     bool
	// Confirmed lets a lower retention apply without a grace period.
	Confirmed bool
	// Change edits the stored options.
	Change func(*Options)
}

// CreateForCluster sets up the backups of the whole cluster, and requests one.
func (s Stores) CreateForCluster(ctx context.Context, c Cluster, req ClusterRequest) (Status, error) {
	v, err := c.RegistryAt(ctx)
	if err != nil {
		return Status{}, err
	}
	name := clusterJobPrefix + req.Location.Name
	old, err := decodeClusterRecord[ClusterJob](v.BackupRecord(name))
	if err != nil {
		return Status{}, err
	}
	if restore := RestoreOf(v); restore.Repository != 0 && restore.Stage == RestoringVolumes {
		return Status{}, cluster.EAGAIN.Errorf("the cluster is being restored from %q: finish that first", restore.Location)
	}
	if old.ID != 0 && !req.Full { // do not start again in an empty mount point
		if _, err := s.reopen(ctx, &old.Spec); errors.Is(err, errReplaced) {
			return Status{}, fmt.Errorf("%w; use --full to start again there", err)
		} else if err != nil {
			return Status{}, err
		}
	}
	r, keyID, err := s.openForCluster(ctx, v, req.Location, cmp.Or(requestedKey(req.Change), old.Spec.Key), old.ID == 0)
	if err != nil {
		return Status{}, err
	}
	if old.Spec.Repository.Encrypted && !r.header.Encrypted {
		return Status{}, plainRefusal(req.Location)
	}
	newest, err := r.newest(ctx, 0)
	if err != nil {
		return Status{}, err
	}
	j, err := updateClusterRecord(ctx, c, name, func(j *ClusterJob) error {
		if j.ID == 0 {
			j.ID, j.Spec.Cluster = 1+uint64(rand.Uint32()), s.Cluster
		}
		spec := &j.Spec
		spec.Location = req.Location
		spec.Request++
		if req.Full {
			spec.FullRequest, spec.Cluster = spec.Request, s.Cluster
		}
		if err := cmp.Or(s.checkCluster(spec), j.checkNewest(newest)); err != nil {
			return err
		}
		j.changeOptions(c, req)
		spec.PlainOnRequest = !r.header.Encrypted && (spec.PlainOnRequest || requestedKey(req.Change) == NoKey)
		j.changeKey(r.KeyName(), s.Keys.KeyName(keyID))
		spec.Repository, j.Cancelled, j.Error, j.Failures = r.header, false, "", 0
		return spec.Check()
	})
	if err == nil && keyID != 0 {
		err = s.RetainKey(ctx, keyID)
	}
	return j.Status(c.ConfirmedTime()), err
}

// openForCluster opens the cluster's repository, and creates it if there is none. It also returns the
// key that the repository should have: the named one, or else its own, or else that of its remote,
// or else, for a new job, that of the cluster's other backups.
func (s Stores) openForCluster(ctx context.Context, v registry.View, l Location, keyName string, newJob bool) (r *Repository, id cluster.KeyID, err error) {
	switch {
	case keyName != "" && keyName != NoKey:
		id, err = s.Keys.KeyNamed(keyName)
	case l.Remote != 0:
		id, err = s.Keys.RemoteKey(l.Remote)
	}
	if err != nil {
		return nil, 0, err
	}
	if keyName == NoKey && id != 0 {
		return nil, 0, keyedRemoteRefusal(l)
	}
	newKey := func() (cluster.KeyID, error) {
		if id != 0 || keyName == NoKey || !newJob {
			return id, nil
		}
		return s.inheritedClusterKey(v)
	}
	self, _ := v.Cluster()
	r, err = s.openOrCreate(ctx, l, header{HashKey: self.UUID, Created: self.Created, Cluster: true}, newKey)
	switch {
	case err != nil:
		return nil, 0, err
	case !r.header.Cluster || r.header.HashKey != self.UUID:
		return nil, 0, cluster.EEXIST.Errorf("%q holds the backups of a volume or of another cluster: choose a new destination, also for a cluster that is restored from them", l.Name)
	case !r.header.Encrypted:
		return r, 0, r.checkPlaintext(id != 0)
	case keyName == NoKey:
		return nil, 0, plainRefusal(l)
	case keyName == "":
		id = r.keyID
	}
	return r, id, nil
}

// inheritedClusterKey returns the key of the cluster's backup jobs or, if they have none, that of the
// backups from which it was restored. It returns 0 only if none of them is encrypted.
func (s Stores) inheritedClusterKey(v registry.View) (cluster.KeyID, error) {
	var names []string
	for _, j := range ClusterJobs(v) {
		if j.Spec.Key != "" && !slices.Contains(names, j.Spec.Key) {
			names = append(names, j.Spec.Key)
		}
	}
	if origin := RestoreOf(v).Key; len(names) == 0 && origin != "" {
		names = append(names, origin)
	}
	switch {
	case len(names) == 0:
		return 0, nil
	case len(names) > 1:
		return 0, cluster.EINVAL.Errorf("the cluster's backups are encrypted with the keys %s: %s", strings.Join(names, ", "), chooseKeyRemedy)
	}
	id, err := s.Keys.KeyNamed(names[0])
	if err != nil {
		return 0, cluster.EINVAL.Errorf("the key of the cluster's other backups is unavailable (%v): %s", err, chooseKeyRemedy)
	}
	return id, nil
}

// Includes reports whether a location is that of one of the job's volumes.
func (j *ClusterJob) Includes(location string) bool {
	return isWithin(location, j.Spec.Location.Name)
}

// changeOptions keeps the earlier retention in force for a grace period, unless the request is confirmed.
func (j *ClusterJob) changeOptions(c Cluster, req ClusterRequest) {
	spec := &j.Spec
	old, inForce := spec.Retention, spec.retentionAt(timeOf(c.ConfirmedTime()))
	req.Change(&spec.Options)
	spec.Junctions = false
	switch {
	case req.Confirmed:
		spec.Grace = grace{}
	case j.Reserved > 0 && spec.KeepsFewer(old):
		spec.Grace = grace{inForce, timeOf(c.Now()).Add(durable.GracePeriod)}
	}
}

// changeKey makes the job move the repository from the key that it has to the wanted one.
func (j *ClusterJob) changeKey(stored, wanted string) {
	j.Spec.Key = wanted
	if stored != wanted && !slices.Contains(j.OldKeys, stored) {
		j.OldKeys = append(j.OldKeys, stored)
	}
}

// UsesKey reports whether the job's repository has, or is about to get, the key of a name.
func (j *ClusterJob) UsesKey(name string) bool {
	return j.Spec.Key == name || slices.Contains(j.OldKeys, name)
}

// checkNewest returns an error if someone else has added a backup, and no full backup is requested.
func (j *ClusterJob) checkNewest(newest backupID) error {
	if newest.Number <= j.Reserved || j.Served < j.Spec.FullRequest {
		return nil
	}
	return foreignBackup(newest, j.Spec.Location)
}

// CancelClusterJob stops the job of a location, if there is one, and with forget deletes its record.
// The jobs of the volumes are not affected.
func CancelClusterJob(ctx context.Context, c Cluster, location string, forget bool) error {
	_, err := updateClusterRecord(ctx, c, clusterJobPrefix+location, func(j *ClusterJob) error {
		if forget || j.ID == 0 {
			*j = ClusterJob{}
			return nil
		}
		j.Cancelled, j.Spec.Every, j.Error, j.Failures = true, 0, "", 0
		return nil
	})
	return err
}
