package backend

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// Datasets lists the directories of a volume that are the root of a seal or of an import,
// under their current paths.
func (b *Backend) Datasets(ctx context.Context, name string) ([]api.Dataset, error) {
	v, _, err := b.Lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	view := v.View()
	roots := importer.Roots(view)
	for _, s := range view.Seals() {
		roots = append(roots, s.Dir)
	}
	list := []api.Dataset{}
	for ino, dir := range view.DirPaths(roots) {
		a, ok := view.Inode(ino)
		if !ok || a.Type != cluster.TypeDirectory {
			continue
		}
		d := api.Dataset{Path: "/" + v.Name() + dir, State: api.DatasetWritable}
		if s, ok := sealOf(view, &a); ok {
			d = describeSeal(d.Path, view, &s)
		}
		d.Import = describeImport(view, ino)
		list = append(list, d)
	}
	slices.SortFunc(list, func(a, b api.Dataset) int { return cmp.Compare(a.Path, b.Path) })
	return list, nil
}
