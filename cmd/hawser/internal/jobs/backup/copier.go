package backup

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/sharedblob"
)

// A copier writes the selected records into the staging directory.
type copier struct {
	*task
	// made maps the backup's directories and files with several links to their copies. Inode 0 is the staging directory.
	made    map[cluster.Ino]cluster.Ino
	dirs    []volume.Update        // to finish at the end, when their times no longer change
	open    *copied                // the last file of a batch, which the next may continue
	lacking map[cluster.Ino]uint64 // bytes that the backup lacks, by file
	wrote   atomic.Bool            // since the last save
}

// A copied inode is one that a batch works on.
type copied struct {
	*selected
	ino      cluster.Ino // in the volume
	contents []*record
	whole    bool // one command has created it with its contents and attributes
}

func (x *copier) run(ctx context.Context, selection iter.Seq2[*selected, error]) error {
	x.lacking = map[cluster.Ino]uint64{}
	for r, err := range x.repo.missing(ctx, x.cursor.Target, position{}) {
		if err != nil {
			return err
		}
		x.lacking[r.Ino] += uint64(r.pieces[0].len)
	}
	if err := inBatches(selection, x.tuning.batch, func(batch []*selected) error { return x.copyBatch(ctx, batch) }); err != nil {
		return err
	}
	if err := x.finish(ctx, x.open); err != nil {
		return err
	}
	return inParallel(ctx, len(x.dirs), func(ctx context.Context, i int) error { return x.setAttributes(ctx, x.dirs[i]) })
}

func (x *copier) copyBatch(ctx context.Context, batch []*selected) error {
	var inodes []*copied
	if x.open != nil {
		inodes, x.open.contents = append(inodes, x.open), nil
	}
	for _, s := range batch {
		if s.Kind == volume.UpdateInode {
			inodes = append(inodes, &copied{selected: s})
		} else {
			last := inodes[len(inodes)-1]
			last.contents = append(last.contents, s.record)
		}
	}
	if err := x.createAll(ctx, inodes); err != nil {
		return fmt.Errorf("create the files: %w", err)
	}
	if err := x.fill(ctx, inodes); err != nil {
		return err
	}
	x.open, inodes = inodes[len(inodes)-1], inodes[:len(inodes)-1]
	if err := inParallel(ctx, len(inodes), func(ctx context.Context, i int) error { return x.finish(ctx, inodes[i]) }); err != nil {
		return err
	}
	if !x.saveDue() || !x.wrote.Swap(false) { // only progress may reset the count of failures
		return nil
	}
	return x.save(ctx)
}

// createAll creates the directories, and then the files and their links.
func (x *copier) createAll(ctx context.Context, inodes []*copied) error {
	var dirs, files, small, again []*copied
	for i, n := range inodes {
		switch {
		case n.ino != 0:
		case n.again:
			again = append(again, n)
		case n.Attr.Type == cluster.TypeDirectory:
			dirs = append(dirs, n)
		default:
			files = append(files, n)
			if n.Attr.Size <= sharedblob.MaxSize && i < len(inodes)-1 { // the next batch may continue the last file
				small = append(small, n)
			}
		}
	}
	if err := x.createDirs(ctx, dirs); err != nil {
		return err
	}
	if err := x.createSmall(ctx, small); err != nil {
		return err
	}
	if err := x.createEach(ctx, files); err != nil {
		return err
	}
	for _, n := range files {
		if x.progress.Files++; n.Attr.Nlink > 1 {
			x.made[n.Ino] = n.ino
		}
	}
	return x.createEach(ctx, again)
}

// createDirs creates directories, each of which comes after its parent. Each round takes all whose parents exist.
func (x *copier) createDirs(ctx context.Context, dirs []*copied) error {
	for len(dirs) > 0 {
		var ready, later []*copied
		for i, n := range dirs {
			if i == 0 || x.made[n.places[0].dir] != 0 {
				ready = append(ready, n)
			} else {
				later = append(later, n)
			}
		}
		if err := x.createEach(ctx, ready); err != nil {
			return err
		}
		for _, n := range ready {
			x.made[n.Ino], x.dirs = n.ino, append(x.dirs, n.update())
			x.progress.Files++
		}
		dirs = later
	}
	return nil
}

// createSmall creates small files under their first names, many in each command and blob.
// It leaves out those that an earlier attempt has begun, and those whose attributes need several commands.
func (x *copier) createSmall(ctx context.Context, files []*copied) error {
	var contents []*record
	files = slices.DeleteFunc(files, func(n *copied) bool {
		_, begun := x.Volume.View().Lookup(x.made[n.places[0].dir], n.places[0].name)
		return begun
	})
	for _, n := range files {
		contents = append(contents, n.contents...)
	}
	if err := x.fetchTarget(ctx, contents); err != nil {
		return err
	}
	var commands []*fileBatch
	for _, n := range files {
		dir, _ := x.Volume.View().Inode(x.made[n.places[0].dir])
		step := n.step()
		if sharedblob.AttributeBytes(&step) > sharedblob.MaxAttributes {
			continue
		}
		if len(commands) == 0 || !commands[len(commands)-1].add(&dir, &step) {
			commands = append(commands, &fileBatch{class: dir.Class})
			commands[len(commands)-1].add(&dir, &step)
		}
		n.whole = true
	}
	return inParallel(ctx, len(commands), func(ctx context.Context, i int) error { return x.commitFiles(ctx, commands[i]) })
}

// step returns the step that creates a small file from its fetched contents.
func (n *copied) step() volume.MigrationStep {
	s := volume.MigrationStep{Action: volume.MigrateCreate, Name: n.places[0].name, Attr: n.Attr, Target: n.Value}
	s.Attr.Gen = newGeneration()
	for _, r := range n.contents {
		if r.Kind == volume.UpdateXattr {
			s.Xattrs = append(s.Xattrs, volume.Xattr{Name: r.Xattr, Value: r.Value})
		}
		for _, p := range r.pieces {
			if !p.hole {
				s.Extents = append(s.Extents, volume.NewExtent{Off: r.Pos + uint64(p.off), Len: p.len, Bytes: p.data})
			}
		}
	}
	return s
}

// A fileBatch collects the small files of one command.
type fileBatch struct {
	volume.ExtractFiles
	class            cluster.Class // which the files inherit
	data, attributes int           // bytes
}

// add adds a file of a directory, and reports whether it has fitted. The first always fits.
func (b *fileBatch) add(dir *cluster.Attr, s *volume.MigrationStep) bool {
	data, attributes := b.data+sharedblob.DataBytes(s.Extents), b.attributes+sharedblob.AttributeBytes(s)
	full := len(b.Files) == sharedblob.MaxFiles || data > b.class.Unit.Blob() || attributes > sharedblob.MaxAttributes
	if len(b.Files) > 0 && (full || dir.Class != b.class) {
		return false
	}
	b.Files, b.Dirs = append(b.Files, *s), append(b.Dirs, dir.Ino)
	b.data, b.attributes = data, attributes
	return true
}

func (x *copier) commitFiles(ctx context.Context, b *fileBatch) (err error) {
	b.Blobs, err = sharedblob.StoreSteps(b.Files, func(data [][]byte) (volume.NewBlob, error) {
		// Any number that varies spreads the blobs over the stores.
		return x.putBlob(ctx, placing{Class: b.class}, &volume.Update{Ino: cluster.Ino(b.Files[0].Attr.Gen)}, data)
	})
	if err != nil {
		return err
	}
	b.Fence = x.task.run.Job().Fence()
	if _, err := x.Writer.Propose(ctx, b.ExtractFiles, b.Blobs); err != nil {
		return err
	}
	x.wrote.Store(true)
	return nil
}

func (x *copier) createEach(ctx context.Context, inodes []*copied) error {
	return inParallel(ctx, len(inodes), func(ctx context.Context, i int) error { return x.createOne(ctx, inodes[i]) })
}

func (x *copier) createOne(ctx context.Context, n *copied) (err error) {
	if n.again {
		n.ino = x.made[n.Ino]
	}
	for _, p := range n.places {
		if n.ino == 0 {
			n.ino, err = x.createInode(ctx, x.made[p.dir], p.name, n.record)
		} else if _, linked := x.Volume.View().Lookup(x.made[p.dir], p.name); !linked {
			link := volume.Update{Kind: volume.UpdateEntry, Child: n.ino}
			_, err = x.proposeExtract(ctx, volume.Extract{Action: volume.ExtractLink, Dir: x.made[p.dir], Name: p.name, Update: link})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// update returns the inode's record with the number of its copy.
func (n *copied) update() volume.Update {
	u := n.Update
	u.Ino = n.ino
	return u
}

// fill downloads and writes the attributes and chunks that the copies lack.
func (x *copier) fill(ctx context.Context, inodes []*copied) error {
	var wanted []*record
	for _, n := range inodes {
		for _, r := range n.contents {
			r.Ino = n.ino
			r.count(&x.progress)
			if !n.whole && !x.has(r) {
				wanted = append(wanted, r)
			}
		}
	}
	if err := x.fetchTarget(ctx, wanted); err != nil {
		return err
	}
	for _, n := range inodes {
		if bytes := x.lacking[n.Ino]; bytes > 0 {
			x.cursor.Gaps = x.cursor.Gaps.add(n.ino, bytes, "it was unreadable when the backup was taken")
			delete(x.lacking, n.Ino)
		}
		for _, r := range n.contents {
			x.noteLoss(r)
		}
	}
	return inParallel(ctx, len(wanted), func(ctx context.Context, i int) error { return x.write(ctx, wanted[i]) })
}

// has reports whether an earlier attempt has written a record.
func (x *copier) has(r *record) bool {
	if r.Kind == volume.UpdateXattr {
		_, err := x.Volume.View().Xattr(r.Ino, r.Xattr)
		return err == nil
	}
	have := 0
	x.Volume.View().Extents(r.Ino, r.Pos, r.Pos+chunkSize, func(e *volume.Extent) bool {
		have += int(e.Len)
		return true
	})
	return have == r.dataBytes()
}

func (x *copier) write(ctx context.Context, r *record) error {
	a, _ := x.Volume.View().Inode(r.Ino)
	updates := []volume.Update{r.Update}
	if r.Kind == volume.UpdateData {
		r.dropRemovals()
		updates = splitChunk(r, uint32(a.Class.Unit.Blob()))
	}
	for _, u := range updates {
		var err error
		if sharedblob.DataBytes(u.Extents) > cluster.MaxInline {
			err = x.storeData(ctx, &blobGroup{to: placing{Class: a.Class}, updates: []*volume.Update{&u}})
		}
		if err == nil {
			_, err = x.proposeExtract(ctx, volume.Extract{Action: volume.ExtractContents, Update: u})
		}
		if err != nil {
			return fmt.Errorf("write to the volume: %w", err)
		}
		x.wrote.Store(true)
	}
	return nil
}

func (x *copier) finish(ctx context.Context, n *copied) error {
	if n.again || n.whole || n.Attr.Type == cluster.TypeDirectory {
		return nil
	}
	return x.setAttributes(ctx, n.update())
}

func (x *copier) setAttributes(ctx context.Context, u volume.Update) error {
	a, _ := x.Volume.View().Inode(u.Ino)
	if want := &u.Attr; a.Mtime == want.Mtime && a.Mode == want.Mode && a.ACL == want.ACL && (a.Size == want.Size || a.Type != cluster.TypeRegular) {
		return nil
	}
	if _, err := x.proposeExtract(ctx, volume.Extract{Action: volume.ExtractFinish, Update: u}); err != nil {
		return fmt.Errorf("set the attributes of a file: %w", err)
	}
	x.wrote.Store(true)
	return nil
}
