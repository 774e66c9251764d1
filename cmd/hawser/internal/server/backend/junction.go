package backend

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
)

// junctionService adds, lists and removes junctions.
type junctionService struct {
	member        *member.Node
	routed        *api.Endpoints
	monitor       *monitor.Monitor
	describeClass func(name string, c cluster.Class) api.Class
}

// Junctions lists the junctions below a path, also the nested ones, by their full paths.
func (svc *junctionService) Junctions(ctx context.Context, name string) ([]api.Junction, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	if err := svc.member.Exports().Refresh(); err != nil {
		return nil, err
	}
	all, restricted := r.Junctions(), svc.member.Exports().Table().Restricted()
	selected := all
	if first, rest := splitVolume(r.ResolvePath(name)); first != "" {
		v, err := namedVolume(r, first)
		if err != nil {
			return nil, err
		}
		selected = junctionsBelow(all, v.ID, path.Join("/", rest))
	}
	list, paths := []api.Junction{}, r.JunctionPaths(all)
	for _, j := range selected {
		described := describeJunction(r, j, paths[j.ID])
		described.Inherits = j.State == registry.JunctionActive && !restricted[j.Target]
		if svc.member.JunctionIsLost(j) {
			described.State = api.JunctionLost
		}
		list = append(list, described)
	}
	slices.SortFunc(list, func(a, b api.Junction) int { return strings.Compare(a.Exact(), b.Exact()) })
	return list, nil
}

// junctionsBelow returns the junctions below a directory of a volume, and those in their volumes.
func junctionsBelow(all []registry.Junction, id cluster.VolumeID, dir string) (below []registry.Junction) {
	for _, j := range all {
		if j.Parent != id || !strings.HasPrefix(j.Path+"/", strings.TrimSuffix(dir, "/")+"/") {
			continue
		}
		if below = append(below, j); j.State == registry.JunctionActive {
			below = append(below, junctionsBelow(all, j.Target, "/")...)
		}
	}
	return below
}

func describeJunction(r registry.View, j registry.Junction, fullPath string) api.Junction {
	target, _ := r.Volume(j.Target)
	return api.Junction{FilePath: api.NewFilePath(fullPath), Volume: target.Name, State: j.State.String()}
}

func namedVolume(r registry.View, name string) (registry.Volume, error) {
	v, ok := r.VolumeByName(name)
	if !ok {
		return v, cluster.ENOENT.Errorf("there is no volume %q: `hawser volume list` lists them", name)
	}
	return v, nil
}

// junctionPlace returns the volume that has the directory at a path, and the path in that volume.
// It follows the junctions above the directory.
func junctionPlace(r registry.View, name string) (registry.Volume, string, error) {
	dir, last := path.Split(path.Clean("/" + name))
	if dir == "/" {
		return registry.Volume{}, "", cluster.EINVAL.Errorf("%q is not a directory in a volume: give a path such as /main/datasets", name)
	}
	first, rest := splitVolume(r.ResolvePath(dir))
	v, err := namedVolume(r, first)
	return v, path.Join("/", rest, last), err
}

// AddJunction places a volume on an empty directory.
func (svc *junctionService) AddJunction(ctx context.Context, req api.JunctionRequest) (api.Junction, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Junction{}, err
	}
	parent, at, err := junctionPlace(r, req.Exact())
	if err != nil {
		return api.Junction{}, err
	}
	target, err := namedVolume(r, strings.Trim(req.Volume, "/"))
	if err != nil {
		return api.Junction{}, err
	}
	v, err := svc.member.Volume(parent.ID)
	if err != nil {
		return api.Junction{}, err
	}
	before, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return api.Junction{}, err
	}
	var j registry.Junction
	err = whileInVolume(ctx, v, func(ctx context.Context) (err error) {
		if err := v.Sync(ctx); err != nil {
			return err
		}
		if err := newCovering(v, at, target.Name).checkJobs(); err != nil {
			return err
		}
		j, err = svc.member.Junctions().Add(ctx, v, at, target)
		return err
	})
	if err != nil {
		return api.Junction{}, fmt.Errorf("%s: %w", bytename.Path(req.Exact()), err)
	}
	added := describeJunction(r, j, r.JunctionPaths(append(r.Junctions(), j))[j.ID])
	change := svc.describeChange(r, j)
	added.Inherits = !change.table.Restricted()[j.Target]
	added.Notices = slices.Concat(change.inherited(), accessNotices(r, before, change.table), change.bypassedModes(v.View()), change.leftBehind(), change.overlaps())
	if parent.Pool != target.Pool {
		added.Notices = append(added.Notices, portNotices(r, target.Pool)...)
	}
	c := newCovering(v, at, target.Name)
	added.Notices = slices.Concat(added.Notices, c.schedules(svc.member, func() bool { return svc.isStandby(ctx, target.Name) }), c.quotas(), svc.classNotices(ctx, c), c.rules(), c.copies())
	if err := inner.WakeSnapshots(ctx, v); err != nil {
		added.Notices = append(added.Notices, fmt.Sprintf("its scheduled snapshots begin only at the next full hour: %v", err))
	}
	return added, nil
}

// RemoveJunction takes a volume out of a junction. It works on any node, so that a volume can be
// freed from a parent whose pool is lost.
func (svc *junctionService) RemoveJunction(ctx context.Context, req api.JunctionRequest) (api.Junction, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Junction{}, err
	}
	parent, at, err := junctionPlace(r, req.Exact())
	if err != nil {
		return api.Junction{}, err
	}
	all := r.Junctions()
	i := slices.IndexFunc(all, func(j registry.Junction) bool { return j.Parent == parent.ID && j.Path == at })
	if i < 0 {
		return api.Junction{}, cluster.ENOENT.Errorf("%s is not a junction: see `hawser junction list`", bytename.Path(req.Exact()))
	}
	before, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return api.Junction{}, err
	}
	j, fullPath := all[i], r.JunctionPaths(all)[all[i].ID]
	if err := svc.member.Junctions().Remove(ctx, j); err != nil {
		return api.Junction{}, fmt.Errorf("%s: %w; if `hawser junction list` shows it as removing, that completes by itself",
			bytename.Path(req.Exact()), err)
	}
	j.State = registry.JunctionRemoved
	removed, change := describeJunction(r, j, fullPath), svc.describeChange(r, j)
	removed.Notices = slices.Concat(svc.openerNotices(ctx, change), change.uncovered(before), accessNotices(r, before, change.table), change.leftBehind())
	return removed, nil
}
