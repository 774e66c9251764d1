package faulttest

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	volumetree "github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// guestFile is the only file of the guest volume.
const guestFile = "visitor"

// openTree returns the tree at a path. It has the guest volume, whose file gets new contents.
func (w *world) openTree(name string) (t *volumetree.Tree, guest *entry) {
	w.writeGuest()
	w.retry("list the tree", func() (err error) {
		t, err = volumetree.Open(w.ctx(), w.admin(), name)
		return err
	})
	return t, &entry{files: map[string]*file{guestFile: {data: w.guestData}}}
}

func (w *world) writeGuest() {
	data := w.someData()
	w.must(w.write(path.Join(w.junction, junctionName, guestFile), 0, data))
	w.guestData = overwritten(slices.Clone(w.guestData), 0, data)
}

// scanTree checks that du and find see the junction's entry and the guest volume as one tree.
func scanTree(w *world) bool {
	e := w.live[w.junction]
	if e == nil || w.live.touches(e, isBusy) {
		return false
	}
	w.note("scan %s with its junction", w.junction)
	t, _ := w.openTree(inMain(w.junction))
	want := append(sortedKeys(e.files), "", junctionName, path.Join(junctionName, guestFile))
	logical := uint64(len(w.guestData))
	counted := map[*file]bool{}
	for _, f := range e.files {
		if !counted[f] {
			logical, counted[f] = logical+uint64(len(f.data)), true
		}
	}
	var usage api.UsageRow
	var names []string
	w.retry("du and find", func() (err error) {
		if usage, err = t.ScanUsage(w.ctx(), api.UsageRequest{}, func(api.UsageEvent) {}); err != nil {
			return err
		}
		names = nil
		_, err = t.Find(w.ctx(), api.FindRequest{}, func(e api.FindEvent) {
			for _, l := range e.Listings {
				for _, base := range l.All() {
					names = append(names, string(l.Dir)+string(base))
				}
			}
		})
		return err
	})
	slices.Sort(names)
	slices.Sort(want)
	if !slices.Equal(names, want) || usage.Logical != logical || usage.Files != uint64(len(counted))+3 {
		w.fail("%s has %q and %+v, want %q and %d bytes", w.junction, names, usage.Usage, want, logical)
	}
	return true
}

// snapshotTree takes a snapshot of both volumes, changes the guest, reads the snapshot and deletes it.
func snapshotTree(w *world) bool {
	if w.junction == "" {
		return false
	}
	name := w.newName("t")
	w.note("take the snapshot %s with the junction", name)
	t, guest := w.openTree("/main")
	want := w.capture()
	administer(w, t.CreateSnapshot, name, cluster.EEXIST)
	w.writeGuest()
	w.checkTree(inMain(".snapshot/"+name), want)
	w.checkEntry(w.nfs(), inMain(path.Join(w.junction, junctionName, ".snapshot", name)), guest, map[*file]uint64{})
	administer(w, t.DeleteSnapshot, name, cluster.ENOENT)
	for _, r := range administer(w, w.admin().Snapshots, guestVolume)[0].Snapshots {
		if r.Name == name && !r.Deleting {
			w.fail("the guest volume keeps the snapshot %s", name)
		}
	}
	return true
}

// backUpTree backs both volumes up with one request and restores them, each through a fault.
func backUpTree(w *world) bool {
	if w.junction == "" {
		return false
	}
	w.awaitJobs(entryJob, backupJob) // so that the main volume stays as it is until its snapshot
	name := w.newName("tree")
	location := copyRemoteName + ":" + name
	w.note("back up /main with its junction to %s, and restore it", location)
	_, guest := w.openTree("/main")
	want := w.capture()
	finish := func(j *api.BackupJob) error {
		w.await(func() string {
			jobs := administer(w, w.admin().BackupJobs, j.Volume)
			*j = jobs[slices.IndexFunc(jobs, func(x api.BackupJob) bool { return x.ID == j.ID })]
			if j.State != backup.Done {
				return fmt.Sprintf("a job of the tree is unfinished: %+v", *j)
			}
			return ""
		})
		return nil
	}
	outer := administer(w, w.admin().CreateBackup, api.CreateBackupRequest{Volume: "/main", Location: location, Junctions: new(true), Key: w.currentKey()})
	w.disturb()
	w.must(finish(&outer))
	w.retry("await the inner backup", func() error {
		_, err := volumetree.AwaitBackups(w.ctx(), w.admin(), outer, finish)
		return err
	})
	restore := func(await volumetree.AwaitFunc) {
		w.retry("restore the tree", func() error {
			r := volumetree.Restore{Client: w.admin(), Request: api.BackupRequest{Location: location, Volume: name}, Await: await, Notice: func(string) {}}
			_, err := r.Run(w.ctx())
			return err
		})
	}
	restore(nil) // as if the command were interrupted
	w.disturb()
	restore(finish)
	at := path.Join("/", name, w.junction, junctionName)
	w.checkTree("/"+name, want)
	w.checkEntry(w.nfs(), at, guest, map[*file]uint64{})

	administer(w, w.admin().RemoveJunction, api.JunctionRequest{FilePath: api.NewFilePath(at)}, cluster.ENOENT)
	w.purgeVolume("/" + name)
	w.purgeVolume("/" + name + "-" + guestVolume)
	w.retry("forget the jobs", func() error {
		_, err := volumetree.CancelBackups(w.ctx(), w.admin(), api.CancelBackupRequest{Location: location, Forget: true})
		if errors.Is(err, cluster.ENOENT) { // an earlier attempt has succeeded
			return nil
		}
		return err
	})
	for _, key := range w.bucket.keysBelow(name + "/") {
		w.retry("empty the destination", func() error { return w.bucket.Erase(w.ctx(), key) })
	}
	return true
}
