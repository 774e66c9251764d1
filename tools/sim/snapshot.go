package sim

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A snapshotModel is the model of the snapshots.
type snapshotModel struct {
	copies   map[uint64][]fileCopy // by the index of each command that may have created one
	restored map[string][]byte     // by destination name
	deleted  map[volume.SnapshotID]bool
	created  []volume.SnapshotID // by CreateSnapshot
}

type fileCopy struct {
	ino  cluster.Ino
	data []byte
}

// snapshotter acts as an administrator and as the snapshot job. It runs on every node at
// once, with replicas that may be behind.
func (n *node) snapshotter(t *task) {
	w := n.w
	commit := func(c fsm.Body) {
		w.body = c
		// Refusals are expected; rules.effect sees every result.
		_, _, _ = proposer{n}.Propose(context.Background(), fsm.AppendCommand(nil, fsm.Envelope{Time: w.time()}, c))
	}
	for {
		t.sleep(w.between(10*time.Millisecond, 200*time.Millisecond))
		for _, c := range n.view().SnapshotSteps() {
			commit(c)
		}
		for _, p := range n.view().DueSnapshots(w.time()) {
			commit(volume.RunSnapshotSchedule{Period: p})
		}
		all := n.view().Snapshots()
		switch {
		case w.calm:
		case w.oneIn(10):
			commit(volume.SetSnapshotSchedule{Schedule: volume.SnapshotSchedule{Daily: 2}})
		case len(all) < 2+w.rng.IntN(6):
			commit(volume.CreateSnapshot{Name: fmt.Sprint("s", w.nextOp())})
		case w.oneIn(2):
			commit(volume.DeleteSnapshot{ID: all[w.rng.IntN(len(all))].ID})
		default:
			s := all[w.rng.IntN(len(all))]
			if files := w.snapshots.copies[s.Index]; len(files) > 0 {
				f, name := files[w.rng.IntN(len(files))], fmt.Sprint("r", w.nextOp())
				w.snapshots.restored[name] = f.data
				commit(volume.BeginRestore{Snapshot: s.ID, Source: f.ino, Dir: cluster.RootIno, Name: name})
			}
		}
		w.readSnapshots(n.view())
	}
}

// recordSnapshot updates the model after a successful command.
func (w *World) recordSnapshot(e *logEntry, result []byte) {
	book := &w.snapshots
	switch c := e.body.(type) {
	case volume.DeleteSnapshot:
		book.deleted[c.ID] = true
		return
	case volume.CreateSnapshot:
		id, _ := volume.DecodeID(result) // verifySnapshots would miss snapshot 0
		book.created = append(book.created, volume.SnapshotID(id))
	}
	for _, ino := range w.rules.inos {
		if f := w.rules.files[ino]; !f.unlinked {
			data, _ := f.at(e.Index)
			book.copies[e.Index] = append(book.copies[e.Index], fileCopy{ino, data})
		}
	}
}

// eachSnapshotFile calls fn for each file that the model has in a readable snapshot.
func (w *World) eachSnapshotFile(view volume.View, fn func(at volume.View, ino cluster.Ino, want []byte)) {
	for _, s := range view.Snapshots() {
		at, err := view.At(s.ID)
		if err != nil {
			w.failf("snapshot %d: %v", s.ID, err)
		}
		files, listed := w.snapshots.copies[s.Index], 0
		at.ReadDir(cluster.RootIno, 0, func(e *volume.Dirent) bool {
			if w.rules.files[e.Ino] != nil { // not a restored file
				listed++
			}
			return true
		})
		if listed != len(files) {
			w.failf("snapshot %d lists %d files, want %d", s.ID, listed, len(files))
		}
		for _, f := range files {
			fn(at.View, f.ino, f.data)
		}
	}
}

// readSnapshots compares a replica's snapshots with the model, without asking the stores.
func (w *World) readSnapshots(view volume.View) {
	w.eachSnapshotFile(view, func(at volume.View, ino cluster.Ino, want []byte) {
		list, size, ok := mapOf(at, ino)
		got := make([]byte, size)
		for _, x := range list {
			if x.blob != 0 {
				x.bytes = w.rules.blobs[x.blob].data[x.blobOff:][:x.n]
			}
			copy(got[x.off:], x.bytes)
		}
		if !ok || !bytes.Equal(got, want) {
			w.failf("inode %d has changed in a snapshot", ino)
		}
		w.count.snapshotReads++
	})
}

// verifySnapshots reads all snapshots and restored files from the stores.
func (w *World) verifySnapshots(view volume.View) {
	w.eachSnapshotFile(view, w.verifyFile)
	for _, id := range w.snapshots.created {
		if _, ok := view.Snapshot(id); ok == w.snapshots.deleted[id] {
			w.failf("snapshot %d exists: %v, want %v", id, ok, !ok)
		}
	}
	for _, r := range view.Restores() {
		e, _ := view.Lookup(r.Dir, r.Name)
		w.verifyFile(view, e.Ino, w.snapshots.restored[r.Name])
		w.count.restores++
	}
}

// snapshotsSurvive reports whether the loss of a store leaves every readable blob readable.
// The model does not know which of them snapshots need.
func (w *World) snapshotsSurvive(s *store) bool {
	for id, b := range w.rules.blobs {
		set := w.rules.sets[b.set]
		if need := set.Code.Takes(); b.committed && w.intactCopies(&set, b.storedAs(id), nil) >= need && w.intactCopies(&set, b.storedAs(id), s) < need {
			return false
		}
	}
	return true
}
