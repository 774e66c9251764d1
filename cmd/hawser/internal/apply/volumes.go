package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

var volumeSection = section{name: "volumes", plan: planVolumes, dump: dumpVolumes}

func planVolumes(ctx context.Context, p *planner, list *yaml.Node) {
	all, ok := load(ctx, p, list, p.client.Volumes)
	if !ok {
		return
	}
	p.eachEntry(ctx, list, withClassKeys("name", "pool"), func(ctx context.Context, e *entry) error {
		name := value(e, "name", "", parseVolumeName)
		if err := p.declare(e, "volume", name); err != nil {
			return err
		}
		e.path = "/" + name
		root, err := p.client.Directory(ctx, e.path)
		if p.dirs[e.path] = root; err == nil && root == nil {
			err = planNewVolume(ctx, p, e, name)
		} else if err == nil {
			err = checkVolumePool(e, all, name)
		}
		if err != nil {
			return err
		}
		return planClass(ctx, p, e)
	})
	for _, v := range all {
		if v.State == "live" {
			p.noticeUnlisted("volume", v.Name)
		} else if v.State == "deleted" && p.creates("/"+v.Name) {
			p.notice("volume %s starts empty; `hawser volume undelete` restores the deleted volume of that name", v.Name)
		}
	}
}

// checkVolumePool refuses to move a volume, which takes long and can make clients remount.
func checkVolumePool(e *entry, all []api.Volume, name string) error {
	want := value(e, "pool", "", parsePoolName)
	for _, v := range all {
		if pool := registry.PoolTitle(v.Pool); v.Name == name && v.State == "live" && cmp.Or(want, pool) != pool {
			return fmt.Errorf("volume %s is in pool %s: first run `hawser volume move %s --pool %s`", name, pool, name, want)
		}
	}
	return nil
}

// planNewVolume creates a volume with the class keys that creation accepts. planClass sets the others.
func planNewVolume(ctx context.Context, p *planner, e *entry, name string) error {
	p.classes[e.path] = api.Class{} // lets other entries be checked if this one is invalid
	want := overlayClass(e, api.Class{})
	check, err := p.client.CheckClass(ctx, api.Class{Consistency: want.Consistency, Copies: want.Copies, MinCopies: want.MinCopies})
	if err != nil {
		return err
	}
	if check.Problem != "" {
		return errors.New(check.Problem)
	}
	pool, err := p.poolOf(ctx, e)
	if err != nil {
		return err
	}
	c := check.Class
	p.classes[e.path] = c
	v := api.Volume{Name: name, Consistency: c.Consistency, Copies: c.Copies, MinCopies: explicitMinCopies(&c), Pool: pool}
	_, to := DiffClasses(api.Class{}, api.Class{Consistency: c.Consistency, Copies: c.Copies, MinCopies: c.MinCopies})
	if pool != "" {
		to += " pool=" + pool
	}
	p.add(Change{Action: Create, Kind: "volume", Name: name, To: to, path: e.path, run: send(p.client.CreateVolume, v)})
	return nil
}

func liveVolumes(ctx context.Context, client *api.Client) (names []string, _ error) {
	all, err := client.Volumes(ctx)
	for _, v := range all {
		if v.State == "live" {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)
	return names, err
}

func dumpVolumes(ctx context.Context, d *dumper) (list []record, _ error) {
	for _, name := range d.volumes {
		c, err := d.client.Class(ctx, "/"+name)
		if err != nil {
			return nil, err
		}
		r := record{text("name", name)}
		for _, p := range d.pools {
			if slices.Contains(p.Volumes, name) {
				r = append(r, text("pool", p.Name))
			}
		}
		list = append(list, append(r, classRecord(c)...))
	}
	return list, nil
}
