package migrate

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A pass that deletes follows the renames of directories. When it meets a directory that has a copy
// in another place, it moves that copy, and brings it up to date like any other. Whenever that is in
// doubt or fails, it copies the directory again. A move to a name that is taken waits (displace.go).

// placeNotes has the inode number and the name of each directory's copy, by the number in the
// source. These notes outlast a pass, and may be out of date.
const placeNotes volume.NoteKind = 'w'

const (
	maxPostponed = 1024 // subdirectories of one directory
	maxSamples   = 16   // entries of a copy that are looked up before it is moved
)

func placeNote(id uint64, ino cluster.Ino, name string) volume.JobNote {
	return volume.JobNote{Kind: placeNotes, Key: strconv.FormatUint(id, 10), Value: fmt.Sprintf("%d %s", ino, name)}
}

// notedPlace returns what the placeNote of a directory of the source says, or 0.
func (p *pass) notedPlace(id uint64) (cluster.Ino, string) {
	value, _ := p.Volume.View().JobNote(p.Job.ID, placeNotes, strconv.FormatUint(id, 10))
	number, name, _ := strings.Cut(value, " ")
	ino, _ := strconv.ParseUint(number, 10, 64) // 0 without a note
	return cluster.Ino(ino), name
}

// missingPlaceNote returns the placeNote of the directory, unless that is stored or there is nothing to move.
func (d *directory) missingPlaceNote() []volume.JobNote {
	if d.parent == nil {
		return nil
	}
	if ino, name := d.notedPlace(d.entry.ID); ino == d.ino && name == string(d.entry.Name) || isEmpty(d.Volume.View(), d.ino) {
		return nil
	}
	return []volume.JobNote{placeNote(d.entry.ID, d.ino, string(d.entry.Name))}
}

// places keeps a directory from being moved while the walk is in it.
type places struct {
	turn chan struct{}  // has a token while it is locked, which is also during a move
	busy map[uint64]int // by the number in the source

	deferred []*directory
	reserved map[cluster.Ino]bool // the copies that deferred directories have in other places
}

func newPlaces() places {
	return places{turn: make(chan struct{}, 1), busy: map[uint64]int{}, reserved: map[cluster.Ino]bool{}}
}

func (p *places) lock()   { p.turn <- struct{}{} }
func (p *places) unlock() { <-p.turn }

// mustPostpone reports whether a subdirectory is new, and has taken the name of another that may only
// have been renamed, as by `mv logs logs.1; mkdir logs`. The others then get the chance to move that copy.
func (d *directory) mustPostpone(ctx context.Context, e *source.Entry, old volume.Dirent) bool {
	if old.Type != cluster.TypeDirectory || !d.Delete || len(d.postponed) == maxPostponed {
		return false
	}
	if d.Volume.View().Migrated(old.Ino).Source.ID == e.ID {
		return false
	}
	ino, _ := d.notedPlace(e.ID)
	if d.Volume.View().Migrated(ino).Source.ID != e.ID {
		return true
	}
	// A new directory may have the number of a deleted one, as after `rm -r data; mv next data; mkdir next`.
	isNew := false
	err := withFile(ctx, d.file, e, func(file source.File) error {
		isNew = !d.sharesAnEntry(ctx, file, ino)
		return nil
	})
	return err == nil && isNew
}

func (d *directory) descendPostponed(ctx context.Context) error {
	postponed := d.postponed
	d.postponed = nil
	for i := range postponed {
		e := &postponed[i]
		old, _ := d.Volume.View().Lookup(d.ino, string(e.Name))
		if err := d.settle(ctx, d.pathOf(e.Name), d.descend(ctx, e, old.Ino)); err != nil {
			return err
		}
	}
	return nil
}

// enter moves the directory's copy to its place if it has been renamed. Until leave is called, nothing
// moves that copy, or the one that the directory takes over. It fails with errDeferred if the name is not free yet.
func (d *directory) enter(ctx context.Context) (leave func(), err error) {
	if d.parent == nil || !d.Delete {
		return func() {}, nil
	}
	renamed := d.wasRenamed(ctx)
	d.places.lock()
	defer d.places.unlock()
	old, waits := d.occupant(), false
	switch {
	case !renamed || d.places.busy[d.entry.ID] > 0:
	case old.Ino == 0:
		err = unlessRefused(d.moveCopy(ctx))
	case !d.wasDeferred:
		waits = d.reserveCopy(ctx, &old)
	}
	if err != nil {
		return nil, err
	}
	if waits || !d.wasDeferred && d.places.reserved[old.Ino] {
		d.deferWalk()
		return nil, errDeferred
	}
	ids := [...]uint64{d.entry.ID, d.occupant().Source.ID}
	for _, id := range ids {
		d.places.busy[id]++
	}
	return func() {
		d.places.lock()
		defer d.places.unlock()
		for _, id := range ids {
			d.places.busy[id]--
			if d.places.busy[id] == 0 {
				delete(d.places.busy, id)
			}
		}
	}, nil
}

// occupant returns the inode that has the directory's name in the destination, or one with Ino 0.
func (d *directory) occupant() volume.MigratedInode {
	v := d.Volume.View()
	if d.parent == nil || d.dryRun != nil && d.ino != 0 { // a dry run has only pretended to move it
		return v.Migrated(d.ino)
	}
	n := lookup(v, d.parent.ino, string(d.entry.Name))
	if d.dryRun.hasLeft(n.Ino) {
		return volume.MigratedInode{}
	}
	return n
}

// formerCopy returns the copy that the directory has in another place, and the names that lead to it.
// It returns no names unless the pass could delete that copy. The caller holds places.
func (d *directory) formerCopy() (former volume.MigratedInode, names []string) {
	v := d.Volume.View()
	ino, _ := d.notedPlace(d.entry.ID)
	former = v.Migrated(ino)
	if former.Type != cluster.TypeDirectory || former.Source.ID != d.entry.ID || d.dryRun.hasDeleted(v, former.Ino) {
		return former, nil
	}
	for n := former; n.Ino != d.Root; n = v.Migrated(n.Parent) {
		_, name := d.notedPlace(n.Source.ID)
		e, _ := v.Lookup(n.Parent, name)
		if e.Ino != n.Ino || !d.owns(name, &n) || d.boundary(e) != nil || len(names) == maxDepth {
			return former, nil
		}
		names = append(names, name)
	}
	slices.Reverse(names)
	dir := "."
	for _, name := range names {
		if d.excludes(dir, name, cluster.TypeDirectory) && name != asideName(former.Ino) {
			return former, nil
		}
		dir = path.Join(dir, name)
	}
	return former, names
}

// wasRenamed reports whether the directory has a copy in another place. An inode number proves little:
// a new directory often gets that of a deleted one, and some file systems have no unique ones.
func (d *directory) wasRenamed(ctx context.Context) bool {
	if old := d.occupant(); old.Type == cluster.TypeDirectory && old.Source.ID == d.entry.ID {
		return false
	}
	d.places.lock()
	former, names := d.formerCopy()
	d.places.unlock()
	if len(names) == 0 || !d.sharesAnEntry(ctx, d.file, former.Ino) {
		return false
	}
	root := d
	for root.parent != nil {
		root = root.parent
	}
	return hasLeft(ctx, root.file, names, d.entry.ID)
}

// sharesAnEntry reports whether a directory of the source has one of the first entries of a copy.
func (p *pass) sharesAnEntry(ctx context.Context, file source.File, dir cluster.Ino) bool {
	v, samples := p.Volume.View(), 0
	for e := range treewalk.Entries(v.ReadDir, dir) {
		n := v.Migrated(e.Ino)
		found, err := file.Lookup(ctx, source.Name(e.Name))
		if err == nil && found.ID == n.Source.ID && found.Type == n.Type && (found.Mtime == n.Mtime || n.Type == cluster.TypeDirectory) {
			return true
		}
		samples++
		if samples == maxSamples {
			break
		}
	}
	return false
}

// hasLeft reports whether the source is known not to have the directory id at a path below dir.
func hasLeft(ctx context.Context, dir source.File, names []string, id uint64) (left bool) {
	e, err := dir.Lookup(ctx, source.Name(names[0]))
	switch {
	case err != nil:
		return errors.Is(err, source.ErrAbsent)
	case e.Err != nil, e.Mount:
		return false
	case e.Type != cluster.TypeDirectory:
		return true
	case len(names) == 1:
		return e.ID != id
	}
	err = withFile(ctx, dir, &e, func(sub source.File) error {
		left = hasLeft(ctx, sub, names[1:], id)
		return nil
	})
	return err == nil && left
}

// asideName returns the name of a directory that has made way for another, until it is moved or deleted.
// Release 0.4 also gave it to the directories that a move displaced.
func asideName(ino cluster.Ino) string { return fmt.Sprintf("%sreplaced-%d", partialPrefix, ino) }

// reserveCopy reserves the directory's former copy if that can take the place of old. The caller holds places.
func (d *directory) reserveCopy(ctx context.Context, old *volume.MigratedInode) bool {
	former, names := d.formerCopy()
	if len(names) == 0 || !d.mayMove(&former) || !d.mayDisplace(ctx, old) {
		return false
	}
	d.places.reserved[former.Ino] = true
	return true
}

// moveCopy gives the directory's former copy its name, which must be free. The copy admits nobody
// until finish, because its new place must not expose what the source has deleted from it.
// The caller holds places, unless no walk is running.
func (d *directory) moveCopy(ctx context.Context) error {
	former, names := d.formerCopy()
	if len(names) == 0 || !d.mayMove(&former) {
		return nil
	}
	if d.dryRun != nil {
		d.previewMove(former.Ino, path.Join(names...))
		return nil
	}
	name := string(d.entry.Name)
	move := volume.MigrationStep{Action: volume.MigrateMove, Name: name, Ino: former.Ino, From: names[len(names)-1], Source: d.mark()}
	c := volume.Migrate{Dir: d.parent.ino, Notes: []volume.JobNote{placeNote(d.entry.ID, former.Ino, name)}}
	closing := d.step(volume.MigrateUpdate)
	closing.Ino, closing.Attr.Mode, closing.Attr.ACL = former.Ino, 0, ""
	c.Steps = []volume.MigrationStep{move, closing}
	_, err := d.commit(ctx, c)
	if err == nil {
		d.count(Totals{}, Work{Moved: 1})
	}
	return err
}

// mayMove reports whether a copy can become the directory's without taking along another migration, a
// junction or a seal, and without keeping a class that a new copy would not have.
func (d *directory) mayMove(former *volume.MigratedInode) bool {
	v := d.Volume.View()
	var roots []cluster.Ino
	for _, x := range All(v) {
		roots = append(roots, x.Root)
	}
	_, errno := v.RemovalObstacle(former.Ino, roots)
	from, _ := v.Inode(former.Parent)
	to, exists := v.Inode(d.parent.ino) // in a dry run, it may not
	return errno == cluster.OK && (!exists || from.Class.Inherited() == to.Class.Inherited())
}
