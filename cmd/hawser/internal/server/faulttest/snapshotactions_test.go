package faulttest

import (
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// capture returns what a snapshot that is taken now must contain.
func (w *world) capture() tree {
	for _, e := range w.live {
		if e.state == importing && e.dataset != nil { // a migration has no objects
			e.dataset.needed = true
		}
	}
	return w.live.clone()
}

func takeSnapshot(w *world) bool {
	name := w.newName("s")
	w.note("take the snapshot %s", name)
	w.snapshots[name] = w.capture()
	administer(w, w.admin().CreateSnapshot, api.SnapshotRequest{Volume: "main", Name: name}, cluster.EEXIST)
	return true
}

func readSnapshot(w *world) bool {
	name, ok := oneOf(w.rng, sortedKeys(w.snapshots))
	if ok {
		w.checkTree(inMain(".snapshot/"+name), w.snapshots[name])
	}
	return ok
}

func deleteSnapshot(w *world) bool {
	name, _ := oneOf(w.rng, sortedKeys(w.snapshots))
	if len(w.snapshots) < 2 {
		return false
	}
	w.dropSnapshot(name)
	return true
}

// dropSnapshot waits for the restores that read a snapshot, and starts to delete it.
func (w *world) dropSnapshot(name string) {
	w.note("delete the snapshot %s", name)
	administer(w, w.admin().DeleteSnapshot, api.SnapshotRequest{Volume: "main", Name: name}, cluster.ENOENT)
	delete(w.snapshots, name)
}

// mainSnapshots describes the snapshots and restores of the main volume.
func (w *world) mainSnapshots() api.VolumeSnapshots {
	return administer(w, w.admin().Snapshots, "main")[0]
}

// restoreEntry restores an entry of a snapshot into any area.
func restoreEntry(w *world) bool {
	if len(w.snapshots) == 0 {
		return takeSnapshot(w) && restoreEntry(w)
	}
	snapshot, _ := oneOf(w.rng, sortedKeys(w.snapshots))
	from, ok := oneOf(w.rng, w.snapshots[snapshot].names(isSteady))
	if !ok {
		return false
	}
	to := w.newEntryName(w.someArea())
	w.note("restore %s of %s to %s", from, snapshot, to)
	administer(w, w.admin().BeginRestore, api.RestoreRequest{
		Snapshot: snapshot, Source: api.NewFilePath(inMain(from)), Destination: api.NewFilePath(inMain(to)),
	}, cluster.EEXIST)
	w.live[to] = w.snapshots[snapshot].restoredCopy(from)
	w.expect(entryJob, func() string {
		for _, r := range w.mainSnapshots().Restores {
			if path.Base(r.Path) == path.Base(to) && r.State == api.RestoreDone {
				w.live[to].state = steady
				return ""
			}
		}
		return fmt.Sprintf("the restore to %s is unfinished: %+v", to, w.mainSnapshots().Restores)
	})
	return true
}

// rollBackEntry returns an entry to its state in a snapshot. It leaves out entries with
// hard links to others, because the model does not know which of those links survive.
func rollBackEntry(w *world) bool {
	if len(w.snapshots) == 0 {
		takeSnapshot(w)
	}
	snapshot, _ := oneOf(w.rng, sortedKeys(w.snapshots))
	name, e := w.someEntry(func(e *entry) bool { return !e.sealed })
	past := w.snapshots[snapshot][name]
	if past == nil || isBusy(past) || w.live.sharesFiles(e) {
		return false
	}
	w.note("roll %s back to %s", name, snapshot)
	before := w.capture()
	var result api.Rollback
	w.retry("rollback", func() (err error) {
		req, begun := api.RollbackRequest{FilePath: api.NewFilePath(inMain(name)), Snapshot: snapshot}, false
		if result, err = w.admin().RollBack(w.ctx(), req, func(api.RollbackProgress) { begun = true }); begun {
			w.must(err) // no fault is injected meanwhile
		}
		return err
	})
	if result.Undo != "" {
		w.snapshots[result.Undo] = before
	}
	e.files = w.snapshots[snapshot].restoredCopy(name).files
	return true
}
