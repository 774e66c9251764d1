package importer

import (
	"context"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// prune removes the imported files and directories that the listing did not contain.
//
// Where a file and a directory have competed for a name, the listing runs a second time:
// it reports the file that lost, or creates the one whose rival is now gone.
func (r *run) prune(ctx context.Context) error {
	if err := r.unseal(ctx); err != nil {
		return err
	}
	p := pruner{run: r}
	if err := p.walk(ctx, r.Root, ""); err != nil {
		return err
	}
	if err := p.flush(ctx); err != nil {
		return err
	}
	r.Phase = Sealing
	if (p.listed != r.Files || r.Blocked) && !r.Relisted {
		r.Cursor = Cursor{Phase: Listing, Counts: Counts{Removed: r.Removed}, Relisted: true}
	}
	return nil
}

type pruner struct {
	*run
	listed uint64   // files that stay
	paths  []string // to remove
	files  uint64   // among paths
}

// walk visits a directory's entries, children first.
func (p *pruner) walk(ctx context.Context, dir cluster.Ino, name string) error {
	return p.eachEntry(ctx, dir, func(e volume.Dirent) error { return p.visit(ctx, e, path.Join(name, e.Name)) })
}

func (p *pruner) visit(ctx context.Context, e volume.Dirent, name string) error {
	if len(name) > volume.MaxImportPath {
		return nil
	}
	pass := p.pass()
	imported, listed := pass.Listed(p.Volume.View(), e.Ino, name)
	switch {
	case e.Type == cluster.TypeDirectory:
		if err := p.walk(ctx, e.Ino, name); err != nil {
			return err
		}
	case listed:
		p.listed++
	case imported:
		p.files++
	}
	if imported && !listed {
		p.paths = append(p.paths, name)
	}
	if len(p.paths) < volume.MaxImportBatch {
		return nil
	}
	return p.flush(ctx)
}

func (p *pruner) flush(ctx context.Context) error {
	if len(p.paths) == 0 {
		return nil
	}
	if err := p.paced(ctx, func(ctx context.Context) error {
		return p.Volume.Commit(ctx, volume.PruneImport{ImportPass: p.pass(), Paths: p.paths})
	}); err != nil {
		return err
	}
	p.Removed += p.files
	p.paths, p.files = nil, 0
	return p.save(ctx)
}
