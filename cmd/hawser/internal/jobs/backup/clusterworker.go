package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/event"
)

const (
	// attemptTimeout bounds one attempt of a ClusterJob, whose dump reads every inode of a volume that is not in Facts.InVolumes.
	attemptTimeout = 2 * time.Hour
	maxRetryPause  = 5 * time.Minute
	// newVolumePause is the least time after a backup before a new volume causes another.
	newVolumePause = time.Minute
)

// errSuperseded ends an attempt whose job was cancelled or replaced.
var errSuperseded = errors.New("the job was cancelled")

// A ClusterWorker runs the ClusterJobs. Two at once are safe.
type ClusterWorker struct {
	Cluster Cluster
	Stores  func() Stores
	Logger  *slog.Logger
	InnerCalls
	// Describe returns the cluster's current configuration, with its secrets if the repository is encrypted.
	Describe func(ctx context.Context, withSecrets bool) (Configuration, error)

	failed map[uint64]time.Time // when the last attempt of each job on this node has failed
}

// Step makes one attempt at each job that is due, and stores its outcome in the job's record.
func (w *ClusterWorker) Step(ctx context.Context, v registry.View) (failures error) {
	failed := map[uint64]time.Time{}
	for _, j := range ClusterJobs(v) {
		pause := min(time.Second<<min(j.Failures, 16)/2, maxRetryPause)
		switch {
		case j.Cancelled:
		case j.Failures > 0 && time.Since(w.failed[j.ID]) < pause:
			failed[j.ID] = w.failed[j.ID]
		case j.Failures > 0 || j.waiting() || j.needsBackup(v, timeOf(w.Cluster.Now())) || w.mustStop(&j):
			failures = errors.Join(failures, w.attempt(ctx, j))
			failed[j.ID] = time.Now()
		}
	}
	w.failed = failed
	return failures
}

// mustStop reports whether a recovery of the cluster has stopped a job's schedule. An attempt then records that.
func (w *ClusterWorker) mustStop(j *ClusterJob) bool {
	return j.Spec.Every > 0 && w.Stores().checkCluster(&j.Spec) != nil
}

// attempt returns an error only if it cannot store the outcome.
func (w *ClusterWorker) attempt(ctx context.Context, j ClusterJob) error {
	a := &clusterAttempt{ClusterWorker: w, stores: w.Stores(), job: j}
	bounded, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	outcome := a.run(bounded)
	if outcome != nil && ctx.Err() == nil {
		w.Logger.Warn("backup of the cluster failed", "location", j.Spec.Location.Name, "err", outcome)
	}
	request := a.job.Spec.Request
	err := a.update(ctx, func(j *ClusterJob) {
		switch {
		case j.Spec.Request != request: // the outcome says nothing about the new request
		case outcome == nil:
			j.Error, j.Failures = "", 0
		default:
			j.Error, j.Failures = fmt.Sprintf("%.2000v", outcome), j.Failures+1
		}
	})
	if errors.Is(err, errSuperseded) {
		return nil
	}
	return err
}

// isScheduled reports whether the schedule asks for a backup. It does if the last one is far in the
// future: a wrong clock must not stop the backups.
func (j *ClusterJob) isScheduled(now time.Time) bool {
	age := now.Sub(j.Scheduled)
	return j.Spec.Every > 0 && (age >= j.Spec.Every || age < -max(j.Spec.Every, time.Minute))
}

// needsBackup reports whether a request, the schedule or a new volume asks for a backup.
func (j *ClusterJob) needsBackup(v registry.View, now time.Time) bool {
	switch {
	case j.Served < j.Spec.Request || j.isScheduled(now):
		return true
	case j.Spec.Every == 0 || now.Sub(j.Last.Time).Abs() < newVolumePause:
		return false
	}
	return slices.ContainsFunc(liveVolumes(v), func(x inner.Volume) bool {
		return !slices.Contains(j.Volumes, x.ID) && !slices.Contains(j.Standbys, x.ID)
	})
}

func liveVolumes(v registry.View) (list []inner.Volume) {
	for _, x := range v.Volumes() {
		if x.State == registry.VolumeLive {
			list = append(list, inner.Volume{Name: x.Name, ID: x.ID, Path: "/" + x.Name})
		}
	}
	return list
}

// A clusterAttempt is one run of a ClusterJob.
type clusterAttempt struct {
	*ClusterWorker
	stores Stores
	job    ClusterJob // as it was at the start
	repo   *Repository
	times  *innerTimes // nil unless a backup is due
}

// update changes the job's record, unless the job has been cancelled.
func (a *clusterAttempt) update(ctx context.Context, change func(*ClusterJob)) error {
	_, err := updateClusterRecord(ctx, a.Cluster, clusterJobPrefix+a.job.Spec.Location.Name, func(j *ClusterJob) error {
		if j.ID != a.job.ID || j.Cancelled {
			return errSuperseded
		}
		change(j)
		return nil
	})
	return err
}

func (a *clusterAttempt) run(ctx context.Context) (err error) {
	if err := a.update(ctx, func(j *ClusterJob) { a.job = *j }); err != nil { // this node's replica may lag
		return err
	}
	spec := &a.job.Spec
	if err := a.stores.checkCluster(spec); err != nil {
		return err
	}
	if a.repo, err = a.stores.reopen(ctx, spec); err != nil {
		return err
	}
	newest, err := a.repo.newest(ctx, 0)
	if err = cmp.Or(err, a.job.checkNewest(newest), a.repo.checkPlaintext(false)); err != nil {
		return err
	}
	if err := a.adoptKey(ctx); err != nil {
		return err
	}
	v, err := a.Cluster.RegistryAt(ctx)
	if err != nil {
		return err
	}
	volumes, now := liveVolumes(v), timeOf(a.Cluster.Now())
	if a.job.needsBackup(v, now) {
		a.times = newInnerTimes()
	}
	due := a.job.isScheduled(now) && mayAskForBackups(v.Level(), a.job.Failures)
	list, unfit, missed := a.includeVolumes(ctx, volumes, due)
	if a.times != nil {
		if unfit {
			return missed
		}
		if err := a.publish(ctx, list, newest, now); err != nil {
			return errors.Join(missed, err)
		}
	}
	if missed != nil {
		return missed
	}
	if err := a.update(ctx, func(j *ClusterJob) { j.Included = max(j.Included, spec.Request) }); err != nil {
		return err
	}
	return a.applyRetention(ctx)
}

// adoptKey gives the header the job's key. That precedes the volumes' change of key, so the key that
// opens the header also leads to theirs: it is the same, or an older one that the last backup contains.
func (a *clusterAttempt) adoptKey(ctx context.Context) error {
	spec := &a.job.Spec
	if a.repo.KeyName() != spec.Key {
		id, err := a.stores.Keys.KeyNamed(spec.Key)
		if err != nil {
			return err
		}
		if err := a.repo.sealHeader(ctx, id); err != nil {
			return err
		}
	}
	if len(a.job.OldKeys) == 0 {
		return nil
	}
	return a.update(ctx, func(j *ClusterJob) {
		if j.Spec.Key == spec.Key {
			j.OldKeys = nil
		} else {
			j.changeKey(spec.Key, j.Spec.Key)
		}
	})
}

// includeVolumes passes the job's options and requests on to the volumes, and describes them as
// the junctions of "/". unfit means that no backup must be published: a volume has not answered, so that the
// list is incomplete, or its destination has backups that it does not know. A restore would combine those
// with the newest configuration, so that must stay the one from before the loss.
func (a *clusterAttempt) includeVolumes(ctx context.Context, volumes []inner.Volume, due bool) (list []Junction, unfit bool, _ error) {
	spec := &a.job.Spec
	req := Inclusion{
		Options: spec.Options, Full: spec.FullRequest == spec.Request && a.job.Included < spec.Request,
		Outer: outerRequest{Job: a.job.ID, Request: spec.Request}, Plain: spec.PlainOnRequest,
		Due: due,
	}
	req.Options.Retention = spec.retentionAt(timeOf(a.Cluster.ConfirmedTime()))
	list = make([]Junction, len(volumes))
	outcomes := inner.InParallel(ctx, len(volumes), func(ctx context.Context, i int) error {
		v := volumes[i]
		jobs, err := a.JobsOf(ctx, v.Name)
		if err != nil {
			return err
		}
		following, _ := FollowingJob(jobs)
		list[i] = Junction{Path: []byte(v.Path), Volume: v.Name, ID: v.ID, Follows: following.Location}
		if _, firstName, ok := findInnerJob(jobs, spec.Location.Name, v.ID); ok { // an undelete may have renamed the volume
			list[i].Volume = firstName
		}
		req := req
		req.Volume, req.VolumeID, req.Location = v.Name, v.ID, InnerLocation(spec.Location.Name, list[i].Volume, v.ID)
		list[i].noteExclusion(jobs, req.Location)
		if err = a.Include(ctx, req); err == nil && a.times != nil {
			a.times.await(ctx, a.InnerCalls, req)
		}
		return err
	})
	var failed inner.Failures
	for i, err := range outcomes {
		failed.Add(volumes[i].Name, err)
		unfit = unfit || list[i].ID == 0 || errors.Is(err, cluster.EEXIST)
	}
	if err := failed.Err(); err != nil {
		return list, unfit, fmt.Errorf("it misses %w", err)
	}
	return list, false, nil
}

// publish stores a backup, which consists of the list of volumes and the configuration.
func (a *clusterAttempt) publish(ctx context.Context, list []Junction, newest backupID, now time.Time) error {
	spec := &a.job.Spec
	configuration, err := a.Describe(ctx, a.repo.header.Encrypted)
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	if err := a.checkNames(ctx, list); err != nil {
		return err
	}
	m := manifest{Volume: WholeCluster, Time: timeOf(a.Cluster.Now()), Full: true, Every: spec.Every}
	m.Chain, m.Until = rand.Uint64(), a.times.of(list, m.Time)
	if err := a.update(ctx, func(j *ClusterJob) {
		j.Reserved = max(j.Reserved, newest.Number) + 1
		m.Number = j.Reserved
	}); err != nil {
		return err
	}
	if m.Junctions, err = a.repo.putJunctions(ctx, list, a.job.Served < spec.FullRequest); err != nil {
		return err
	}
	if err := a.repo.putConfiguration(ctx, &m, configuration); err != nil {
		return err
	}
	a.Logger.Info("backed up the cluster's configuration", event.Backup.Attr(), "location", spec.Location.Name, "backup", m.Number)
	return a.update(ctx, func(j *ClusterJob) {
		if j.Last != nil && j.Last.Number > m.Number { // another leader has overtaken this one
			return
		}
		if j.Served < spec.Request || j.isScheduled(now) {
			j.Scheduled = now
		}
		j.Served, j.Last = max(j.Served, spec.Request), &Backup{Number: m.Number, Summary: m.Summary}
		j.Volumes, j.Standbys = nil, nil
		for _, v := range list {
			if v.IsBackedUp() {
				j.Volumes = append(j.Volumes, v.ID)
			} else {
				j.Standbys = append(j.Standbys, v.ID)
			}
		}
	})
}

// checkNames returns an error if a listed volume has lost its name. The configuration might then
// give it the exports of another volume.
func (a *clusterAttempt) checkNames(ctx context.Context, list []Junction) error {
	v, err := a.Cluster.RegistryAt(ctx)
	if err != nil {
		return err
	}
	for _, j := range list {
		if now, _ := v.VolumeByName(j.name()); now.ID != j.ID {
			return cluster.EAGAIN.Errorf("volume %s was deleted meanwhile, so the backup starts again", j.name())
		}
	}
	return nil
}

// applyRetention prunes the backups of the configuration. Each volume's job prunes its own.
func (a *clusterAttempt) applyRetention(ctx context.Context) error {
	confirmed := timeOf(a.Cluster.ConfirmedTime())
	keep := a.job.Spec.retentionAt(confirmed)
	if keep == (Retention{}) {
		return nil
	}
	// The backups for new volumes must not displace those that match the volumes' oldest ones.
	const century = 100 * 365 * 24 * time.Hour
	span := min(float64(a.job.Spec.Every)*(float64(keep.Keep)-0.5), float64(century))
	keep.Within = max(keep.Within, time.Duration(span))
	p := pruner{repo: a.repo, candidates: defaultTuning.candidates, report: func(uint64, uint64, uint64) error { return nil }}
	return p.run(ctx, keep, confirmed)
}
