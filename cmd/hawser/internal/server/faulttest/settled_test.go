package faulttest

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

// quietFor is how long no data may move before the jobs count as settled. Every job has run
// at least twice by then.
const quietFor = 12 * time.Second

// checkSettledState ends the faults, waits for all jobs, and checks everything that the model has.
func (w *world) checkSettledState() {
	w.note("settle")
	w.bucket.failFor(0, bucketFault{})
	w.awaitJobs(entryJob, backupJob)
	w.awaitQuiet()
	w.checkTree("/main", w.live)
	for _, name := range sortedKeys(w.snapshots) {
		w.checkTree(inMain(".snapshot/"+name), w.snapshots[name])
	}
	w.checkRedundancy()
	w.checkStored()
	if w.backup != nil {
		administer(w, w.admin().VerifyBackups, api.BackupRequest{Location: backupLocation})
		w.await(func() string { return w.unlessDone("/main", backup.TypeVerify, "") })
	}
}

// awaitQuiet waits until health is OK, no job fails, and nothing is uploaded or moved any more.
func (w *world) awaitQuiet() {
	w.awaitWell()
	last, since := "", time.Now()
	w.await(func() string {
		time.Sleep(time.Second)
		busy := w.busyJob()
		if state := w.placement(); state != last || busy != "" {
			last, since = state, time.Now()
		}
		if time.Since(since) < quietFor {
			return fmt.Sprintf("the jobs have not settled: %s; %s", busy, last)
		}
		return ""
	})
	w.awaitWell()
}

func (w *world) busyJob() string {
	jobs, err := w.admin().Jobs(w.ctx())
	if err != nil || len(jobs.Missing) > 0 {
		return fmt.Sprintf("the list of jobs lacks %v (error: %v)", jobs.Missing, err)
	}
	for _, j := range jobs.Jobs {
		if j.Error != "" {
			return fmt.Sprintf("%s of %s fails: %s", j.Name, j.Subject, j.Error)
		}
	}
	conversions, err := w.admin().Conversions(w.ctx())
	if i := slices.IndexFunc(conversions, func(c api.Conversion) bool { return c.Running() }); i >= 0 || err != nil {
		return fmt.Sprintf("conversions are running: %+v (error: %v)", conversions, err)
	}
	return ""
}

// placement returns a text that changes whenever something is uploaded, or a file's data moves.
func (w *world) placement() string {
	text := fmt.Sprintf("%d uploads", w.bucket.Count(objstore.OpPut))
	w.eachFile(func(name string, _ *entry, _ *file, got api.File) {
		text += ", " + name
		for _, b := range got.Blobs {
			text += fmt.Sprintf(" %s@%d%s", b.Blob, b.Set, b.Remote)
		}
	})
	return text
}

// eachFile passes the output of `hawser file` for each file of the steady entries to visit.
func (w *world) eachFile(visit func(name string, e *entry, f *file, got api.File)) {
	w.t.Helper()
	for _, dir := range w.live.names(isSteady) {
		e := w.live[dir]
		for _, base := range sortedKeys(e.files) {
			name := path.Join(dir, base)
			got, err := w.admin().File(w.ctx(), inMain(name), false)
			if err != nil {
				w.fail("%s: %v", name, err)
			}
			visit(name, e, e.files[base], got)
		}
	}
}

func (w *world) classOf(name string) api.Class {
	return administer(w, w.admin().Class, inMain(name))
}

// checkRedundancy checks that each file has its class, and that its data has reached that class.
func (w *world) checkRedundancy() {
	w.eachFile(func(name string, e *entry, f *file, got api.File) {
		class := w.classOf(name)
		if f.copies != 0 && class.Copies != f.copies {
			w.fail("%s has the class %s, but was last converted to copies=%d", name, got.Class, f.copies)
		}
		for _, b := range got.Blobs {
			present := slices.DeleteFunc(slices.Clone(b.Copies), func(c api.FileCopy) bool { return !c.There })
			switch {
			case len(present) < len(b.Copies):
				w.fail("%s lacks copies of %+v", name, b)
			case b.State == "imported" && (!f.imported || e.dataset != nil && e.dataset.copied):
				w.fail("%s depends on the imported object %s", name, b.Key)
			case b.State == "offloaded" && class.Remote == "":
				w.fail("%s has the class %s, but its data is in the object %s", name, got.Class, b.Key)
			case b.Remote == "" && len(present)-b.Need < int(class.Copies)-1: // the test's code survives as much as its copies
				w.fail("%s has the class %s, but its data has only %+v", name, got.Class, b)
			}
		}
	})
}

// unlessOffloaded names a local blob that only files with a remote use. Without snapshots, there must be none.
func (w *world) unlessOffloaded() string {
	cold, needed := map[string]string{}, map[string]bool{}
	w.eachFile(func(name string, _ *entry, _ *file, got api.File) {
		hasRemote := w.classOf(name).Remote != ""
		for _, b := range got.Blobs {
			if needed[b.Blob] = needed[b.Blob] || !hasRemote; b.Remote == "" {
				cold[b.Blob] = name
			}
		}
	})
	for blob, name := range cold {
		if !needed[blob] {
			return fmt.Sprintf("the blob %s of %s does not move to the cold tier: %s", blob, name, w.describeQueues(name))
		}
	}
	return ""
}

// describeQueues shows the records that decide whether the blobs of a file move.
func (w *world) describeQueues(name string) string {
	v, a, err := backend.Lookup(w.ctx(), w.someServer().node.Member(), inMain(name))
	w.must(err)
	view := v.View()
	text := fmt.Sprintf("inode %d, cold files %+v, reviews %+v", a.Ino, view.ColdFiles(0, 20), view.Reviews(0, 20))
	view.Extents(a.Ino, 0, a.Size, func(e *volume.Extent) bool {
		b, _ := view.Blob(e.Blob)
		owners, _ := view.Owners(&b)
		text += fmt.Sprintf(", blob %+v", b)
		for _, ino := range owners {
			owner, _ := view.Inode(ino)
			text += fmt.Sprintf(" owner %d with %d links and remote %d", ino, owner.Nlink, owner.Class.Remote)
		}
		return true
	})
	return text
}

// deleteEverything checks that the space of snapshots, files and old backups comes back.
func (w *world) deleteEverything() {
	for _, name := range sortedKeys(w.snapshots) {
		w.dropSnapshot(name)
	}
	w.forgetBackupJob()
	w.skipHour()
	w.await(w.unlessOffloaded)
	sealed := w.live.names(isSealed)
	for _, name := range sealed {
		w.unseal(name)
	}
	for _, name := range sealed {
		w.await(func() string { return w.unlessInState(name, api.DatasetWritable) })
	}
	for _, name := range sortedKeys(w.live) {
		w.removeTree(name)
	}
	if w.backup != nil { // the newest backup always stays
		w.beginBackup(true, 1)
		w.awaitJobs(backupJob)
		w.forgetBackupJob()
	}
	w.skipHour()
	w.await(w.leftovers)
}

// skipHour switches the cluster off for an hour, because simulating that time is slow. By then
// removed files are no longer kept for the clients of a crashed node, and data that a rule has
// left to the default remote_after is due. The new leaders also search for what crashes have left.
func (w *world) skipHour() {
	w.powerOffForAnHour()
	w.awaitWell()
}

// powerOffForAnHour is skipHour for a cluster that is not going to be well.
func (w *world) powerOffForAnHour() {
	w.closeSessions()      // their leases would expire
	w.run(2 * time.Second) // the running nodes release the files
	for _, m := range w.machines {
		m.powerOff()
	}
	time.Sleep(time.Hour)
	for _, m := range w.machines {
		m.start()
	}
	w.retry("cluster confirm-time", func() error { return w.machines[0].node.Backend().ConfirmTime(w.ctx()) })
}

func (w *world) forgetBackupJob() {
	if w.backup != nil {
		administer(w, w.admin().CancelBackup, api.CancelBackupRequest{Location: backupLocation, Forget: true}, cluster.ENOENT)
	}
}

// leftovers describes what still takes space. The bucket may keep only the sources of
// imports, the objects of copies that are or were complete, the cluster's backup, and the backup of an empty volume.
func (w *world) leftovers() string {
	time.Sleep(time.Second)
	if s := w.mainSnapshots(); len(s.Snapshots) > 0 || s.HeldData > 0 {
		return fmt.Sprintf("snapshots remain: %+v", s)
	}
	for _, s := range w.pick(w.machines).node.Member().Status().Stores {
		if s.Used > 0 {
			return fmt.Sprintf("store %d still has %d bytes: %+v", s.ID, s.Used, w.checkStored())
		}
	}
	for _, area := range sortedKeys(w.quotas) {
		if q := administer(w, w.admin().Quota, api.QuotaRequest{Path: inMain(area)}); q.UsedBytes > 0 {
			return fmt.Sprintf("the quota of %s still counts %d bytes", area, q.UsedBytes)
		}
	}
	if versions, _, _ := w.bucket.Deleted(w.ctx(), tier.Root, ""); len(versions) > 0 {
		return fmt.Sprintf("the bucket keeps old versions of %q", versions)
	}
	backupBytes := 0
	unfinished := w.unfinishedAtRecovery()
	for _, key := range w.bucket.Keys() {
		switch parts := strings.Split(key, "/"); parts[0] + "/" {
		case sourcePrefix, sitePrefix:
		case backupPrefix:
			data, _ := w.bucket.Get(key)
			backupBytes += len(data)
		case copyPrefix:
			_, published := w.bucket.published.Load(key)
			if !published && !unfinished[key] && parts[2] != ".hawser-manifests" && parts[2] != ".hawser-rules" && !slices.Contains(w.copyNames(parts[1]), parts[2]) {
				return fmt.Sprintf("the object %s belongs to no complete copy", key)
			}
		default:
			return fmt.Sprintf("the object %s remains", key)
		}
	}
	if backupBytes >= 4<<10 { // less than one block of file data
		return fmt.Sprintf("the backup of an empty volume takes %d bytes: %q", backupBytes, w.bucket.keysBelow(backupPrefix))
	}
	return ""
}
