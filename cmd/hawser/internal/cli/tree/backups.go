package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// An AwaitFunc waits for a job, updates it, and returns an error unless it has done all its work.
type AwaitFunc func(*api.BackupJob) error

// AwaitBackups waits for the backups that a job has requested from its inner volumes, and returns their jobs.
// The job must have finished, which implies that it has reached them. For a standby, which gets no
// backup, it returns the job that follows another destination, and for an excluded volume its exclusion.
func AwaitBackups(ctx context.Context, client *api.Endpoints, outer api.BackupJob, await AwaitFunc) (jobs []api.BackupJob, _ error) {
	t, err := Open(ctx, client, "/"+outer.Volume+string(outer.Directory))
	if err != nil {
		return nil, err
	}
	reached := map[string]string{outer.Volume: outer.Location} // by the volumes that have passed the request on
	excluded := map[string]bool{}                              // with the volumes in their junctions
	_, err = t.InTurn(func(i int, v api.TreeVolume) (api.BackupJob, error) {
		if i == 0 {
			return outer, nil
		}
		if excluded[v.Outer] {
			excluded[v.Volume] = true
			return api.BackupJob{}, nil
		}
		if v.JunctionLost {
			return api.BackupJob{}, errors.New("a recovery has lost the directory of its junction: " +
				"run `hawser junction remove`, create an empty directory there, and run `hawser junction add` again")
		}
		if reached[v.Outer] == "" {
			return api.BackupJob{}, fmt.Errorf("its backup depends on the job of volume %s: see `hawser backup status`", v.Outer)
		}
		location := backup.InnerLocation(reached[v.Outer], v.Volume, v.ID)
		all, err := request(ctx, client.BackupJobs, v.Volume)
		if err != nil {
			return api.BackupJob{}, err
		}
		if j, standby := backup.FollowingJob(all); standby {
			jobs = append(jobs, j)
			return j, nil
		}
		if j, ok := backup.FindExclusion(all, location); ok {
			jobs, excluded[v.Volume] = append(jobs, j), true
			return j, nil
		}
		j, ok := findJob(all, backup.TypeBackup, location)
		if !ok {
			return j, errors.New("its junction is newer than the backup, or its job was cancelled")
		}
		err = await(&j)
		jobs = append(jobs, j)
		if !j.Waiting {
			reached[v.Volume] = location
		}
		return j, err
	})
	return jobs, err
}

func findJob(jobs []api.BackupJob, jobType, location string) (_ api.BackupJob, ok bool) {
	i := slices.IndexFunc(jobs, func(j api.BackupJob) bool { return j.Type == jobType && j.Location == location })
	if i < 0 {
		return api.BackupJob{}, false
	}
	return jobs[i], true
}

func junctionsOf(ctx context.Context, client *api.Endpoints, location string, number uint64) (backup.Junctions, error) {
	return request(ctx, func(ctx context.Context, location string) (backup.Junctions, error) {
		return client.BackupJunctions(ctx, location, number)
	}, location)
}

// EachDestination calls do for a location, and for those of all volumes that have ever been in its
// junctions. It skips one that has no backups, unless the newest backup of its outer volume needs it.
func EachDestination(ctx context.Context, client *api.Endpoints, location string, do func(location string) error) error {
	var visit func(location string, needed bool) error
	visit = func(location string, needed bool) error {
		newest, err := junctionsOf(ctx, client, location, 0)
		if errors.Is(err, cluster.ENOENT) && !needed {
			return nil
		}
		// Whatever else is wrong with the newest backup, do reports it or does not mind.
		all, listErr := request(ctx, client.InnerBackups, location)
		if listErr != nil {
			return listErr
		}
		var failures []error
		if err := do(location); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", location, err))
		}
		for _, next := range all {
			failures = append(failures, visit(next, slices.ContainsFunc(newest.Junctions, func(j backup.Junction) bool {
				return j.IsBackedUp() && backup.InnerLocation(newest.Location, j.Volume, j.ID) == next
			})))
		}
		return errors.Join(failures...)
	}
	return visit(location, true)
}

// CancelBackups stops the jobs of a location and of its inner volumes.
func CancelBackups(ctx context.Context, client *api.Endpoints, req api.CancelBackupRequest) ([]api.BackupJob, error) {
	req.Junctions = true
	jobs, err := request(ctx, client.CancelBackup, req)
	if err != nil {
		return nil, err
	}
	// The pools have worked at the same time, so an outer job may have started an inner one again.
	if _, err := request(ctx, client.CancelBackup, req); err != nil && !errors.Is(err, cluster.ENOENT) {
		return jobs, err
	}
	return jobs, nil
}
