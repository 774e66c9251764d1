package faulttest

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

const (
	backupPrefix   = "vault/"
	backupLocation = remoteName + ":" + backupPrefix
	// standbyVolume stands for a second site. It is in the same cluster, but knows only the bucket.
	standbyVolume = "/standby"
)

func backUp(w *world) bool {
	w.beginBackup(w.rng.IntN(4) == 0, 2)
	return true
}

// beginBackup returns when the backup has its snapshot. Further actions run during the upload.
func (w *world) beginBackup(full bool, keep uint32) {
	w.awaitJobs(backupJob)
	w.note("back up with full=%v", full)
	isOurs := func(j api.BackupJob) bool { return j.Type == backup.TypeBackup && !isSiteJob(j) }
	before := w.backupSnapshot("main", isOurs)
	w.backup = w.capture()
	administer(w, w.admin().CreateBackup, api.CreateBackupRequest{
		Volume: "/main", Location: backupLocation, Full: full, Keep: &keep, Key: w.currentKey(), Confirmed: true,
		Junctions: new(false), // backUpTree has a destination of its own for the guest
	})
	w.awaitBackupSnapshot("main", isOurs, before)
	w.expect(backupJob, func() string { return w.unlessDone("/main", backup.TypeBackup, "") })
	if w.standby {
		w.expectStandby()
	}
}

// backupSnapshot returns the newest snapshot that the matching job of a volume is certain to back up, or 0. A job
// that fails before it has stored the volume's settings takes another snapshot.
func (w *world) backupSnapshot(name string, match func(api.BackupJob) bool) volume.SnapshotID {
	jobs := administer(w, w.admin().BackupJobs, name)
	i := slices.IndexFunc(jobs, match)
	if i < 0 {
		return 0
	}
	type source struct {
		Snapshot           volume.SnapshotID
		Contents, Settings json.RawMessage
	}
	var cursor struct{ Last, Pending source }
	for _, j := range w.view(name).Jobs(backup.TypeBackup) {
		if j.ID == jobs[i].ID && len(j.Cursor) > 0 {
			w.must(json.Unmarshal(j.Cursor, &cursor))
		}
	}
	if cursor.Pending.Contents != nil && cursor.Pending.Settings == nil {
		return cursor.Last.Snapshot
	}
	return max(cursor.Last.Snapshot, cursor.Pending.Snapshot)
}

// awaitBackupSnapshot waits until backupSnapshot returns another snapshot than before.
func (w *world) awaitBackupSnapshot(name string, match func(api.BackupJob) bool, before volume.SnapshotID) (id volume.SnapshotID) {
	w.await(func() string {
		if id = w.backupSnapshot(name, match); id == before {
			return fmt.Sprintf("the backup has no snapshot: %+v", administer(w, w.admin().BackupJobs, name))
		}
		return ""
	})
	return id
}

// needBackup waits until there is a finished backup, and nothing else uses it.
func (w *world) needBackup() {
	if w.backup == nil {
		backUp(w)
	}
	w.awaitJobs(backupJob)
}

func (w *world) backupJob(volume, jobType, target string) (job api.BackupJob) {
	jobs := administer(w, w.admin().BackupJobs, volume)
	i := slices.IndexFunc(jobs, func(j api.BackupJob) bool { return j.Type == jobType && j.Target == target && !isSiteJob(j) })
	if i >= 0 {
		job = jobs[i]
	}
	return job
}

func (w *world) unlessDone(volume, jobType, target string) string {
	if j := w.backupJob(volume, jobType, target); j.State != backup.Done {
		return fmt.Sprintf("the %s job of %s is unfinished: %+v", jobType, volume, j)
	}
	return ""
}

func (w *world) purgeVolume(name string) {
	w.note("purge %s", name)
	administer(w, w.admin().DeleteVolume, api.VolumeRequest{Volume: name[1:], Now: true}, cluster.ENOENT)
}

// restoreVolume restores the newest backup, compares it with the model, and purges it.
func restoreVolume(w *world) bool {
	w.needBackup()
	name, want := w.newName("/restored"), w.backup
	w.note("restore the backup to %s", name)
	administer(w, w.admin().RestoreBackup, api.BackupRequest{Location: backupLocation, Volume: name})
	w.expect(backupJob, func() string {
		if missing := w.unlessDone(name, backup.TypeRestore, ""); missing != "" {
			return missing
		}
		w.checkTree(name, want)
		w.purgeVolume(name)
		return ""
	})
	return true
}

// extractEntry restores one entry of the newest backup into any area.
func extractEntry(w *world) bool {
	w.needBackup()
	from, ok := oneOf(w.rng, w.backup.names(isSteady))
	if !ok {
		return false
	}
	to := w.newEntryName(w.someArea())
	w.note("restore %s of the backup to %s", from, to)
	administer(w, w.admin().RestoreBackup, api.BackupRequest{
		Location: backupLocation, Source: new(api.NewFilePath(inMain(from))), Target: new(api.NewFilePath(inMain(to))),
	}, cluster.EEXIST)
	w.live[to] = w.backup.restoredCopy(from)
	w.expect(backupJob, func() string {
		missing := w.unlessDone("/main", backup.TypeExtract, inMain(to))
		if missing == "" {
			w.live[to].state = steady
		}
		return missing
	})
	return true
}

// extractHome restores one entry of the newest backup into a new volume with an each-child quota.
func extractHome(w *world) bool {
	w.needBackup()
	from, ok := oneOf(w.rng, w.backup.names(isSteady))
	if !ok {
		return false
	}
	homes, want := w.newName("/homes"), w.backup[from]
	home := homes + "/alice"
	w.note("restore %s of the backup to %s", from, home)
	administer(w, w.admin().CreateVolume, api.Volume{Name: homes[1:]}, cluster.EEXIST)
	administer(w, w.admin().SetQuota, api.QuotaRequest{Path: homes, Kind: api.QuotaEachChild, Files: new(uint64(1))})
	administer(w, w.admin().RestoreBackup, api.BackupRequest{
		Location: backupLocation, Source: new(api.NewFilePath(inMain(from))), Target: new(api.NewFilePath(home)),
	}, cluster.EEXIST)
	w.expect(backupJob, func() string {
		if missing := w.unlessDone(homes, backup.TypeExtract, home); missing != "" {
			return missing
		}
		w.checkEntry(w.nfs(), home, want, map[*file]uint64{})
		if q := administer(w, w.admin().Quota, api.QuotaRequest{Path: home}); q.Files != 1 {
			w.fail("%s has the quota %+v", home, q)
		}
		w.purgeVolume(homes)
		return ""
	})
	return true
}

// updateStandby creates the follower, or makes a backup for it to fetch.
func updateStandby(w *world) bool {
	if w.standby {
		return backUp(w)
	}
	w.needBackup()
	w.note("follow the backups")
	administer(w, w.admin().RestoreBackup, api.BackupRequest{Location: backupLocation, Volume: standbyVolume, Follow: true})
	w.standby = true
	w.expectStandby()
	return true
}

// expectStandby expects the follower to reach the newest backup.
func (w *world) expectStandby() {
	w.expect(backupJob, func() string {
		source, follower := w.backupJob("/main", backup.TypeBackup, ""), w.backupJob(standbyVolume, backup.TypeRestore, "")
		if source.State != backup.Done || follower.State != backup.Following || follower.Last.Number != source.Last.Number {
			return fmt.Sprintf("the follower lacks the newest backup: %+v", follower)
		}
		w.checkTree(standbyVolume, w.backup)
		return ""
	})
}

// promoteStandby checks that the promoted follower has the newest backup and is writable.
func promoteStandby(w *world) bool {
	if !w.standby || w.rng.IntN(2) == 0 {
		return false
	}
	w.awaitJobs(backupJob)
	w.note("promote the follower")
	administer(w, w.admin().PromoteVolume, api.PromoteRequest{Volume: standbyVolume})
	w.disturb()
	w.await(func() string { return w.unlessDone(standbyVolume, backup.TypeRestore, "") })
	w.checkTree(standbyVolume, w.backup)
	nfs := w.nfs()
	_, err := nfs.Mkdir(w.ctx(), w.handle(nfs, standbyVolume), "new", 0o755)
	w.must(err)
	removeStandby(w)
	return true
}

func removeStandby(w *world) {
	if w.standby {
		w.purgeVolume(standbyVolume)
		w.standby = false
	}
}
