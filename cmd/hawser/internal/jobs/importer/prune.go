package importer

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/treewalk"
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
	// A directory is examined after its entries, which must be removed first.
	examine := func(n *treewalk.Node) error { return p.examine(ctx, n) }
	if err := treewalk.Walk(ctx, r.Volume.View().ReadDir, treewalk.Dir(r.Root), treewalk.Rules{Leave: examine}, func(n *treewalk.Node) error {
		switch {
		case len(n.Path()) > volume.MaxImportPath:
			return treewalk.ErrSkip
		case n.IsDir():
			return nil
		}
		return examine(n)
	}); err != nil {
		return err
	}
	if err := p.flush(ctx); err != nil {
		return err
	}
	r.Phase = Sealing
	if (p.listed != r.Files || r.Blocked) && !r.Relisted {
		r.Cursor = Cursor{Phase: Listing, Removed: r.Removed, Relisted: true}
	}
	return nil
}

type pruner struct {
	*run
	listed uint64   // files that stay
	paths  []string // to remove
	files  uint64   // among paths
}

// examine counts an entry, and queues it for removal if its object is gone.
func (p *pruner) examine(ctx context.Context, n *treewalk.Node) error {
	if n.Depth == 0 {
		return nil
	}
	pass, name := p.pass(), n.Path()
	imported, listed := pass.Listed(p.Volume.View(), n.Ino, name)
	switch {
	case n.IsDir():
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
