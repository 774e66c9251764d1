package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
)

var sealSection = section{name: "seals", plan: planSeals, dump: dumpSeals}

// planSeals adds changes without a path. They run last, because nothing can be changed in a
// sealed tree.
func planSeals(ctx context.Context, p *planner, list *yaml.Node) {
	existing := map[string][]api.Dataset{} // by volume
	var planned []string
	p.planEntries(ctx, sealEntries(ctx, p, list), func(ctx context.Context, e *entry) error {
		name := display(e.path)
		if err := cmp.Or(p.declare(e, "seal", name), p.needDirectory(ctx, e.path)); err != nil {
			return err
		}
		if slices.ContainsFunc(planned, func(outer string) bool { return isBelow(e.path, outer) }) {
			return nil
		}
		if !p.creates(e.path) {
			if d, err := p.client.Dataset(ctx, e.path); err != nil || protected(d) {
				return err
			}
		}
		vol := volumeOf(e.path)
		if _, loaded := existing[vol]; !loaded && !p.creates("/"+vol) {
			datasets, err := p.client.Datasets(ctx, vol)
			if err != nil {
				return err
			}
			existing[vol] = slices.DeleteFunc(datasets, func(d api.Dataset) bool { return d.State == api.DatasetWritable || d.State == api.DatasetFailed })
		}
		// A seal covers its tree even where it has not marked it yet.
		if slices.ContainsFunc(existing[vol], func(outer api.Dataset) bool { return protected(outer) && isBelow(e.path, outer.Exact()) }) {
			return nil
		}
		if err := p.reserveSeal(e.path, existing[vol]); err != nil {
			return err
		}
		planned = append(planned, e.path)
		if p.creates(e.path) || p.dirs[e.path].Empty {
			p.notice("%s is empty and will be sealed: fill it first, or run `hawser dataset unseal` later", name)
		}
		p.add(Change{Action: Create, Kind: "seal", Name: name, run: send(p.client.Seal, e.path)})
		return nil
	})
}

// sealEntries returns the entries of the list, and one for each volume in a junction that they include.
func sealEntries(ctx context.Context, p *planner, list *yaml.Node) []*entry {
	listed := p.readEntries(ctx, list, []string{"path", "junctions"})
	for _, e := range listed {
		e.path = p.junctions.resolve(e.path)
	}
	all := slices.Clone(listed)
	for _, e := range listed {
		include := value(e, "junctions", true, parse.Bool)
		for _, root := range p.junctions.rootsBelow(e.path) {
			if include && !slices.ContainsFunc(all, func(other *entry) bool { return other.path == root }) {
				inner := *e
				inner.path = root
				all = append(all, &inner)
			}
		}
	}
	return all
}

func isBelow(dir, outer string) bool { return strings.HasPrefix(dir, outer+"/") }

// reserveSeal returns an error if a directory cannot be sealed beside the seals that its volume has.
func (p *planner) reserveSeal(dir string, existing []api.Dataset) error {
	if len(dir) > volume.MaxSealPath {
		return fmt.Errorf("the path of a dataset is limited to %d bytes", volume.MaxSealPath)
	}
	for _, d := range existing {
		switch {
		case isBelow(d.Exact(), dir), isBelow(dir, d.Exact()):
			return fmt.Errorf("%s overlaps the dataset %s, and seals cannot nest: unseal that first", display(dir), display(d.Exact()))
		case d.Exact() == dir:
			return nil // the plan takes over a user's seal
		}
	}
	return p.reserve("seals in volume "+volumeOf(dir), len(existing), volume.MaxSeals)
}

// protected reports whether a tree is sealed, or will be without a further command. A user's seal does not
// count, because the user can end it, and applying a dump with it would make it an administrator's.
func protected(d api.Dataset) bool {
	return d.User == nil && !slices.Contains([]api.DatasetState{api.DatasetWritable, api.DatasetUnsealing, api.DatasetFailed}, d.State)
}

func dumpSeals(ctx context.Context, d *dumper) (list []record, _ error) {
	var sealed []string
	for _, volume := range d.trees {
		datasets, err := d.client.Datasets(ctx, volume)
		if err != nil {
			return nil, err
		}
		for _, x := range datasets {
			if protected(x) {
				d.use(x.Exact())
				sealed = append(sealed, x.Exact())
			}
		}
	}
	for _, dir := range sealed {
		r := record{text("path", dir)}
		if slices.ContainsFunc(d.junctions.rootsBelow(dir), func(root string) bool { return !slices.Contains(sealed, root) }) {
			r = append(r, plain("junctions", "false"))
		}
		list = append(list, r)
	}
	return list, nil
}
