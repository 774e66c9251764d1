package apply

import (
	"context"
	"errors"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

var volumeSection = section{name: "volumes", plan: planVolumes, dump: dumpVolumes}

func planVolumes(ctx context.Context, p *planner, list *yaml.Node) {
	all, ok := load(ctx, p, list, p.client.Volumes)
	if !ok {
		return
	}
	p.eachEntry(ctx, list, withClassKeys("name"), func(ctx context.Context, e *entry) error {
		name := value(e, "name", "", parseVolumeName)
		if err := p.declare(e, "volume", name); err != nil {
			return err
		}
		e.path = "/" + name
		root, err := p.client.Directory(ctx, e.path)
		if p.dirs[e.path] = root; err == nil && root == nil {
			err = planNewVolume(ctx, p, e, name)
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
	c := check.Class
	p.classes[e.path] = c
	v := api.Volume{Name: name, Consistency: c.Consistency, Copies: c.Copies, MinCopies: explicitMinCopies(&c)}
	_, to := diffClasses(api.Class{}, api.Class{Consistency: c.Consistency, Copies: c.Copies, MinCopies: c.MinCopies})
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
		list = append(list, append(record{text("name", name)}, classRecord(c)...))
	}
	return list, nil
}
