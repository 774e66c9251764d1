package volume

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func (w *world) migration() Job {
	j, _ := DecodeJob(w.must("", PutJob{Job: Job{JobKey: JobKey{Type: "migrate", Name: "1"}}}))
	return j
}

func copyOf(name string, old cluster.Ino, state CopyState, extents ...NewExtent) MigrationStep {
	return MigrationStep{
		Action: MigrateCreate, Name: name, Old: old, Extents: extents,
		Attr: cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Mode: 0o600, Size: 50}, Source: SourceMark{ID: 1, State: state},
	}
}

func (w *world) measureMigration() {
	fence := w.migration().SpecFence()
	w.try("over a large file", Migrate{Fence: fence, Dir: cluster.RootIno, Overwrite: true, Steps: []MigrationStep{copyOf("big", w.big, SettledCopy)}})
	w.batch(w.n, func(i int) fsm.Body { return Migrate{Fence: fence, Notes: []JobNote{LinkNote(uint64(i), 1)}} })
	w.try("", ForgetNotes{Fence: fence, Notes: LinkNotes})
}

func TestMigratedFilesShareABlob(t *testing.T) {
	w := newMetered(t, 0)
	blob := w.blob("a", w.set, 100)
	c := Migrate{Fence: w.migration().SpecFence(), Dir: cluster.RootIno, Blobs: []NewBlob{blob}}
	for i := range uint32(2) {
		c.Steps = append(c.Steps, copyOf(fmt.Sprint(i), 0, SettledCopy, NewExtent{Len: 50, Blob: blob.ID, BlobOff: 50 * i}))
	}
	w.must("a", c)
	if b, _ := w.view.Blob(blob.ID); b.Refs != 2 || b.Bytes != 100 || w.attrOf(w.named("1")).Used != 50 {
		t.Errorf("the blob's record is %+v", b)
	}
	Check(w.view, func(p Problem) { t.Error(p) })
}

// TestMigrateProtectsClients changes a copy after the proposer has looked at it.
func TestMigrateProtectsClients(t *testing.T) {
	w := newMetered(t, 0)
	job := w.migration()
	command := func(overwrite bool, s MigrationStep) Migrate {
		return Migrate{Fence: job.SpecFence(), Dir: cluster.RootIno, Overwrite: overwrite, Steps: []MigrationStep{s}}
	}
	w.must("a", command(false, copyOf("f", 0, SettledCopy)))
	ino := w.named("f")
	replace, remove := copyOf("f", ino, SettledCopy), MigrationStep{Action: MigrateRemove, Name: "f", Old: ino}
	update, link := replace, MigrationStep{Action: MigrateLink, Name: "g", Ino: ino}
	update.Action, update.Ino = MigrateUpdate, ino
	expect := func(when string, overwrite bool, want error, steps ...MigrationStep) {
		t.Helper()
		for _, s := range steps {
			w.try(fmt.Sprintf("action %d %s", s.Action, when), command(overwrite, s), want)
		}
	}
	expect("on an intact copy", false, nil, replace, remove, update, link)
	expect("on an unexpected or complete file", true, cluster.ESTALE, copyOf("f", 0, SettledCopy), MigrationStep{Action: MigrateWrite, Ino: ino})

	open := worldState(0)
	open.Access = ShareWrite
	w.must("a", PutState{Ino: ino, State: open})
	expect("on an open file", true, cluster.EDELEG, replace, remove, update, link)
	w.must("a", DropStates{Refs: []StateRef{{Ino: ino, Other: open.Other}}})

	w.must("a", SetXattr{Ino: ino, Name: "x"})
	expect("after a change of attributes", false, cluster.ESTALE, replace, remove, update, link)
	expect("that overwrites attributes", true, nil, replace, remove, update, link)

	w.must("a", writeZeros(ino, 0, 1))
	expect("after a write", false, cluster.ESTALE, replace, remove, update, link)
	expect("that would keep a client's data", true, cluster.ESTALE, update, link)

	w.must("a", command(true, replace))
	w.try("to a replaced file", writeZeros(ino, 0, 1), cluster.EROFS)

	late := command(false, copyOf("h", 0, SettledCopy))
	job.Cursor = []byte("progress")
	job, _ = DecodeJob(w.must("", PutJob{Job: job}))
	w.try("after a save", late)
	job.Spec = []byte("another attempt")
	w.must("", PutJob{Job: job})
	w.try("of an earlier attempt", late, cluster.ECONFLICT)
}

// TestMigrateMovesOnlyItsCopy moves a directory that is not, or is no longer, what the proposer has seen.
func TestMigrateMovesOnlyItsCopy(t *testing.T) {
	w := newMetered(t, 0)
	fence := w.migration().SpecFence()
	command := func(s MigrationStep) Migrate {
		return Migrate{Fence: fence, Dir: cluster.RootIno, Steps: []MigrationStep{s}}
	}
	dir := copyOf("old", 0, SettledCopy)
	dir.Attr.Type = cluster.TypeDirectory
	w.must("a", command(dir))
	move := MigrationStep{Action: MigrateMove, Name: "new", Ino: w.named("old"), From: "old", Source: dir.Source}
	otherName, otherSource := move, move
	otherName.From, otherSource.Source.ID = "other", 99
	w.try("from another name", command(otherName), cluster.ESTALE)
	w.try("of another directory's copy", command(otherSource), cluster.ESTALE)
	w.try("of the copy", command(move))

	w.must("a", Rename{FromDir: cluster.RootIno, FromName: "old", ToDir: cluster.RootIno, ToName: "away"})
	w.must("a", Rename{FromDir: cluster.RootIno, FromName: "away", ToDir: cluster.RootIno, ToName: "old"})
	w.try("after a client's rename", command(move), cluster.ESTALE)
}
