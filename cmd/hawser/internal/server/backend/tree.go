package backend

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TreeVolumes lists the volume of a path, and then those in the junctions below it. Each precedes its inner ones.
func (svc *junctionService) TreeVolumes(ctx context.Context, name string) ([]api.TreeVolume, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	first, rest := splitVolume(r.ResolvePath(name))
	v, err := namedVolume(r, first)
	if err != nil {
		return nil, err
	}
	top := api.TreeVolume{FilePath: api.NewFilePath(path.Clean("/" + name)), Volume: v.Name, ID: v.ID, Whole: rest == ""}
	below := volumesBelow(r, junctionsByVolume(r), top, "/"+rest)
	for _, j := range slices.DeleteFunc(r.Junctions(), func(j registry.Junction) bool { return !svc.member.JunctionIsLost(j) }) {
		if i := slices.IndexFunc(below, func(v api.TreeVolume) bool { return v.ID == j.Target }); i >= 0 {
			below[i].JunctionLost = true
		}
	}
	return append([]api.TreeVolume{top}, below...), nil
}

// junctionsByVolume returns the active junctions of each outer volume, in the order of their paths.
func junctionsByVolume(r registry.View) map[cluster.VolumeID][]registry.Junction {
	all, byVolume := r.Junctions(), map[cluster.VolumeID][]registry.Junction{}
	slices.SortFunc(all, func(a, b registry.Junction) int { return strings.Compare(a.Path, b.Path) })
	for _, j := range all {
		if j.State == registry.JunctionActive {
			byVolume[j.Parent] = append(byVolume[j.Parent], j)
		}
	}
	return byVolume
}

// volumesBelow returns the volumes in the junctions below dir, which is the directory of outer that has outer's path.
func volumesBelow(r registry.View, junctions map[cluster.VolumeID][]registry.Junction, outer api.TreeVolume, dir string) (list []api.TreeVolume) {
	for _, j := range junctions[outer.ID] {
		if !isWithin(j.Path, dir) {
			continue
		}
		target, _ := r.Volume(j.Target)
		at := path.Join(outer.Exact(), strings.TrimPrefix(j.Path, dir))
		v := api.TreeVolume{FilePath: api.NewFilePath(at), Volume: target.Name, ID: j.Target, Outer: outer.Volume, Whole: true}
		list = append(append(list, v), volumesBelow(r, junctions, v, "/")...)
	}
	return list
}
