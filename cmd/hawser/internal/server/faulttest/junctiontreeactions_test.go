package faulttest

import (
	"context"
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

// scheduleTree schedules the snapshots of the main volume, whose job must reach the guest through a
// fault, also if its junction comes later. It then reads both snapshots, and ends the schedule.
func scheduleTree(w *world) bool {
	if w.junction == "" || w.scheduled {
		return false
	}
	w.scheduled = true
	w.awaitJobs(entryJob) // so that the main volume stays as it is until its snapshot
	// A rule could delete the entry while it has no junction.
	joinsLater := w.rng.IntN(2) == 0 && !w.rules[path.Dir(w.junction)] && !w.live[w.junction].sealed
	w.note("schedule snapshots with the junction, joinsLater=%v", joinsLater)
	t, guest := w.openTree("/main")
	want := w.capture()
	if joinsLater {
		administer(w, w.admin().RemoveJunction, junctionOf(w.junction), cluster.ENOENT)
	}
	administer(w, w.admin().ScheduleSnapshots, api.ScheduleRequest{Volume: "main", Hourly: new(uint16(1))})
	if joinsLater {
		w.disturb()
		administer(w, w.admin().AddJunction, junctionOf(w.junction))
	}
	w.disturb()
	outer, inner := w.awaitScheduled("main"), w.awaitScheduled(guestVolume)
	w.writeGuest()
	w.checkTree(inMain(".snapshot/"+outer), want)
	w.checkEntry(w.nfs(), inMain(path.Join(w.junction, junctionName, ".snapshot", inner)), guest, map[*file]uint64{})

	administer(w, t.ScheduleSnapshots, api.ScheduleRequest{Hourly: new(uint16(0)), Confirmed: true})
	w.disturb()
	for _, v := range t.Volumes {
		if left := administer(w, w.admin().Snapshots, v.Volume)[0].Schedule; left != (api.SnapshotSchedule{}) {
			w.fail("volume %s keeps the schedule %+v", v.Volume, left)
		}
	}
	w.snapshots[outer] = want
	return true
}

// awaitScheduled returns the name of a volume's hourly snapshot.
func (w *world) awaitScheduled(volume string) (name string) {
	w.await(func() string {
		list := administer(w, w.admin().Snapshots, volume)[0]
		i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Period == "hourly" })
		if i < 0 {
			return fmt.Sprintf("volume %s has no scheduled snapshot: %+v", volume, list)
		}
		name = list.Snapshots[i].Name
		return ""
	})
	return name
}

// sealTree seals the junction's entry together with the guest volume, and unseals them again.
func sealTree(w *world) bool {
	e := w.live[w.junction]
	if e == nil || w.live.touches(e, isBusy) || w.live.touches(e, isSealed) {
		return false
	}
	w.note("seal and unseal %s with its junction", w.junction)
	t, guest := w.openTree(inMain(w.junction))
	w.changeSeals(t, api.DatasetSealed, w.admin().Seal)
	inGuest := path.Join(w.junction, junctionName)
	for _, name := range []string{path.Join(w.junction, "refused"), path.Join(inGuest, "refused"), path.Join(inGuest, guestFile)} {
		w.succeeded(w.write(name, 0, []byte("refused")), true)
	}
	w.checkEntry(w.nfs(), inMain(inGuest), guest, map[*file]uint64{})
	w.changeSeals(t, api.DatasetWritable, func(ctx context.Context, at string) (api.Dataset, error) {
		return w.admin().Unseal(ctx, api.UnsealRequest{Path: at, Confirmed: true})
	})
	w.writeGuest()
	return true
}

// changeSeals begins a change in each volume of a tree, and waits through a fault until all have reached a state.
func (w *world) changeSeals(t *volumetree.Tree, goal api.DatasetState, begin func(context.Context, string) (api.Dataset, error)) {
	for _, v := range t.Volumes {
		administer(w, begin, volumetree.Address(v))
	}
	w.disturb()
	w.await(func() string { return w.unlessInState(w.junction, goal) })
	w.await(func() string { return w.unlessInState(path.Join(w.junction, junctionName), goal) })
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
	outer := administer(w, w.admin().CreateBackup, api.CreateBackupRequest{Volume: "/main", Location: location, Key: w.currentKey()})
	w.disturb()
	w.must(finish(&outer))
	w.retry("await the inner backup", func() error {
		inner, err := volumetree.AwaitBackups(w.ctx(), w.admin(), outer, finish)
		if err == nil && inner[0].Options.Key != outer.Options.Key {
			w.fail("the inner backup has the key %q instead of %q", inner[0].Options.Key, outer.Options.Key)
		}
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
