package importer

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// reasonAbsent is the reason in the record of deletions.
const reasonAbsent = "the bucket no longer has it"

// prune removes the imported files and directories that the listing did not contain. It counts
// them first, so that a refresh that the brake holds has deleted nothing.
//
// Where a file and a directory have competed for a name, the listing runs a second time:
// it reports the file that lost, or creates the one whose rival is now gone.
func (r *run) prune(ctx context.Context) error {
	if err := r.unseal(ctx); err != nil {
		return err
	}
	dir := r.Volume.View().DirPaths([]cluster.Ino{r.Root})[r.Root]
	p := pruner{run: r, net: safety.Pass{
		Net: r.Net, Settings: r.Settings, Cause: volume.CauseImport, Fence: r.record.Job().SpecFence(),
		Title: dir, Root: r.Root, Path: dir, Batch: r.Pass,
	}}
	if err := r.walkImported(ctx, p.count); err != nil {
		return err
	}
	if p.doomedFiles+p.doomedDirs > 0 {
		if err := p.deleteUnlisted(ctx); err != nil {
			return err
		}
	}
	if (p.listedFiles != r.Files || r.Blocked) && !r.Relisted {
		r.Cursor = Cursor{Phase: Listing, Removed: r.Removed, Relisted: true}
		return nil
	}
	r.Phase = Sealing
	return p.net.End(ctx)
}

// walkImported visits the entries that are where an import has put them, and tells whether this pass
// has listed each. A directory follows its entries, which must be removed first.
func (r *run) walkImported(ctx context.Context, visit func(n *treewalk.Node, listed bool) error) error {
	pass := r.pass()
	examine := func(n *treewalk.Node) error {
		imported, listed := pass.Listed(r.Volume.View(), n.Ino, n.Path())
		if n.Depth == 0 || !imported {
			return nil
		}
		return visit(n, listed)
	}
	return treewalk.Walk(ctx, r.Volume.View().ReadDir, treewalk.Dir(r.Root), treewalk.Rules{Leave: examine}, func(n *treewalk.Node) error {
		switch {
		case len(n.Path()) > volume.MaxImportPath:
			return treewalk.ErrSkip
		case n.IsDir():
			return nil
		}
		return examine(n)
	})
}

type pruner struct {
	*run
	net                                  safety.Pass
	listedFiles, doomedFiles, doomedDirs uint64
	share                                safety.Share

	batch  []volume.DoomedEntry
	isFile []bool // for each entry of batch
}

func (p *pruner) count(n *treewalk.Node, listed bool) error {
	switch {
	case listed && n.IsDir():
	case listed:
		p.listedFiles++
	case n.IsDir():
		p.doomedDirs++
	default:
		p.doomedFiles++
	}
	return nil
}

func (p *pruner) deleteUnlisted(ctx context.Context) error {
	// The files that this pass has added do not count, or a bucket that was replaced by a larger one would get past the brake.
	doomed := p.Removed + p.doomedFiles
	p.share = safety.Share{Doomed: doomed, Total: doomed + p.Files - p.Added}
	if err := p.net.Await(ctx, p.share); err != nil {
		return err
	}
	err := p.walkImported(ctx, func(n *treewalk.Node, listed bool) error {
		if listed {
			return nil
		}
		return p.add(ctx, n)
	})
	if err != nil {
		return err
	}
	return p.flush(ctx)
}

// add queues an entry for deletion. A file that needs its vanished object does not go to the trash:
// an undo could not bring its data back, and backups and checks would fail to read it there.
func (p *pruner) add(ctx context.Context, n *treewalk.Node) error {
	trash := p.Trash
	if !p.Copy || needsObject(p.Volume.View(), n.Ino) {
		trash = 0
	}
	if trash != p.net.Trash || len(p.batch) == volume.MaxImportBatch {
		if err := p.flush(ctx); err != nil {
			return err
		}
	}
	p.net.Trash = trash
	p.batch = append(p.batch, volume.DoomedEntry{Path: n.Path(), Ino: n.Ino})
	p.isFile = append(p.isFile, !n.IsDir())
	return nil
}

// needsObject reports whether any of a file's data is only in an imported object.
func needsObject(v volume.View, ino cluster.Ino) (needs bool) {
	a, _ := v.Inode(ino)
	v.Extents(ino, 0, a.Size, func(e *volume.Extent) bool {
		b, _ := v.Blob(e.Blob)
		needs = b.Kind == volume.Imported
		return !needs
	})
	return needs
}

// flush deletes the batch. It waits during a pause of the deletions.
func (p *pruner) flush(ctx context.Context) error {
	if len(p.batch) == 0 {
		return nil
	}
	err := p.paced(ctx, p.deleteBatch)
	for errors.Is(err, safety.ErrPaused) {
		if err = p.net.Await(ctx, p.share); err == nil {
			err = p.paced(ctx, p.deleteBatch)
		}
	}
	if err != nil {
		return err
	}
	for i, e := range p.batch {
		if p.isFile[i] && p.Volume.View().InodeBelow(p.Root, e.Path) != e.Ino {
			p.Removed++
		}
	}
	p.batch, p.isFile = nil, nil
	return p.save(ctx)
}

func (p *pruner) deleteBatch(ctx context.Context) error {
	if volume.FeatureImportDeletions.Check(p.Net.Level()) == nil {
		_, err := p.net.Delete(ctx, safety.Request{Reason: reasonAbsent, Version: p.record.Job().Version, Entries: p.batch})
		return err
	}
	if err := p.net.CheckPause(ctx); err != nil {
		return err
	}
	c := volume.PruneImport{ImportPass: p.pass()}
	for _, e := range p.batch {
		c.Paths = append(c.Paths, e.Path)
	}
	return p.Volume.Commit(ctx, c)
}
