package apply

import (
	"cmp"
	"context"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

var sealSection = section{name: "seals", plan: planSeals, dump: dumpSeals}

// planSeals adds changes without a path. They run last, because nothing can be changed in a
// sealed tree.
func planSeals(ctx context.Context, p *planner, list *yaml.Node) {
	p.eachEntry(ctx, list, []string{"path"}, func(ctx context.Context, e *entry) error {
		name := display(e.path)
		if err := cmp.Or(p.declare(e, "seal", name), p.needDirectory(ctx, e.path)); err != nil {
			return err
		}
		if !p.creates(e.path) {
			if d, err := p.client.Dataset(ctx, e.path); err != nil || protected(d) {
				return err
			}
		}
		if p.creates(e.path) || p.dirs[e.path].Empty {
			p.notice("%s is empty and will be sealed: fill it first, or run `hawser dataset unseal` later", name)
		}
		p.add(Change{Action: Create, Kind: "seal", Name: name, run: send(p.client.Seal, e.path)})
		return nil
	})
}

// protected reports whether a tree is sealed, or will be without a further command. A user's seal does not
// count, because the user can end it, and applying a dump with it would make it an administrator's.
func protected(d api.Dataset) bool {
	return d.User == nil && !slices.Contains([]api.DatasetState{api.DatasetWritable, api.DatasetUnsealing, api.DatasetFailed}, d.State)
}

func dumpSeals(ctx context.Context, d *dumper) (list []record, _ error) {
	for _, volume := range d.trees {
		datasets, err := d.client.Datasets(ctx, volume)
		if err != nil {
			return nil, err
		}
		for _, x := range datasets {
			if protected(x) {
				d.use(x.Path)
				list = append(list, record{text("path", x.Path)})
			}
		}
	}
	return list, nil
}
