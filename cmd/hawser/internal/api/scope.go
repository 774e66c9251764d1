package api

import (
	"context"
	"errors"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A pathScope has what the roles that are limited to paths have in common.
type pathScope struct {
	server  *Endpoints
	roots   []string // the token's paths
	resolve func(name string) string
	// refuse records a refusal and returns its error.
	refuse func(format string, args ...any) error
}

func (s *pathScope) checkJunctions(name string) error {
	if s.resolve(name) != name {
		return s.refuse("may not use %.200q, which is behind a junction", name)
	}
	return nil
}

func (s *pathScope) setClass(ctx context.Context, c Class) (Class, error) {
	if c.Tier != (Tier{}) { // its bucket lies outside the token's paths
		return Class{}, s.refuse("may not choose a remote")
	}
	return s.server.SetClass(ctx, c)
}

// noJunctionsHeader makes the Router refuse a path that leads through a junction.
const noJunctionsHeader = "Hawser-No-Junctions"

type noJunctionsKey struct{}

// A treeScope handles the calls of a token of RoleTree. Every call passes confine. Its exported methods
// replace the calls that need more than that.
//
// # Invariants
//
// Each path of a call is one of the token's paths or below one, by its text after cleaning. The text decides what
// the call reaches:
//
//   - The server follows no symbolic link.
//   - The Router follows no junction for the token, not even one that is added after the check here.
//   - A change is applied only if its directory is still at the path (volume.AtPath and volume.MoveTree), and a scan
//     reads only the directories that are in the tree at that time (package treescan).
//   - A change concerns a directory or a name. It never rewrites a file, which may have a hard link elsewhere.
//
// The token's paths themselves can be created and read but not changed, so an administrator's quota on them
// limits the token.
type treeScope struct{ pathScope }

func (s *treeScope) method(r *Route) reflect.Value { return reflect.ValueOf(s).MethodByName(r.Name) }

// handler returns the function for a route that the role may use.
func (s *treeScope) handler(r *Route) reflect.Value {
	if method := s.method(r); method.IsValid() {
		return method
	}
	return r.in(s.server)
}

// contains reports whether a clean path is one of the token's paths, or below one.
func (s *treeScope) contains(name string) bool {
	return slices.ContainsFunc(s.roots, func(root string) bool { return strings.HasPrefix(name+"/", root+"/") })
}

func (s *treeScope) checkPath(name string) error {
	switch {
	case !s.contains(name):
		return s.refuse("may not make this call for %.200q: it is limited to %s", name, strings.Join(s.roots, ", "))
	case len(name) > volume.MaxRemovalPath:
		return s.refuse("may not use a path of more than %d bytes", volume.MaxRemovalPath)
	}
	return s.checkJunctions(name)
}

// confine checks the paths that the endpoint table knows of. A call without any is refused, unless it is local.
func (s *treeScope) confine(ctx context.Context, c *Call, next func(context.Context) error) error {
	if c.Route.local {
		return next(ctx)
	}
	for _, name := range c.Paths() {
		if err := s.checkPath(name); err != nil {
			return err
		}
		if slices.Contains(s.roots, name) && changesDirectory(c) {
			return s.refuse("may change only what is below %s", name)
		}
	}
	return next(ctx)
}

// changesDirectory reports whether a call would change an existing directory at its path, or the limits on it.
func changesDirectory(c *Call) bool {
	quota, _ := reflect.TypeAssert[QuotaRequest](c.args[0])
	return !c.Route.readOnly && c.Route.Name != "CreateDirectory" && quota.Kind != QuotaEachChild
}

// TreeVolumes omits the volumes in junctions, so that `hawser du` and `hawser find` stop there.
func (s *treeScope) TreeVolumes(ctx context.Context, name string) ([]TreeVolume, error) {
	name = path.Clean("/" + name)
	if err := s.checkPath(name); err != nil {
		return nil, err
	}
	volumes, err := s.server.TreeVolumes(ctx, name)
	return slices.DeleteFunc(volumes, func(v TreeVolume) bool { return v.Volume != VolumeOf(name) }), err
}

func (s *treeScope) SetClass(ctx context.Context, c Class) (Class, error) {
	if c.Convert {
		return Class{}, s.refuse("may not convert files, which can have hard links outside its paths")
	}
	return s.setClass(ctx, c)
}

// listIn calls list for a path or, if that is empty, for each of the token's paths that exists.
func (s *treeScope) listIn[T any](ctx context.Context, name string, list func(context.Context, string) ([]T, error)) ([]T, error) {
	if name != "" {
		return list(ctx, name)
	}
	all := []T{}
	for _, root := range s.roots {
		some, err := list(ctx, root)
		if err != nil && !errors.Is(err, cluster.ENOENT) {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (s *treeScope) Quotas(ctx context.Context, name string) ([]Quota, error) {
	return s.listIn(ctx, name, s.server.Quotas)
}

// Removals omits what was removed from an earlier directory at one of the token's paths. It also omits automatic
// deletions, which belong to an administrator's rule or migration, and can span other trees.
func (s *treeScope) Removals(ctx context.Context, name string) ([]Removal, error) {
	list, err := s.listIn(ctx, name, s.server.Removals)
	return slices.DeleteFunc(list, func(r Removal) bool { return r.Automatic || !s.contains(r.Origin.Exact()) }), err
}

// matchingIDs returns the removals that a request matches and the token may see, oldest first. There is at least one.
func (s *treeScope) matchingIDs(ctx context.Context, req RemovalRequest) (ids []string, _ error) {
	name := path.Clean("/" + req.Exact())
	list, err := s.Removals(ctx, name)
	for _, r := range list {
		if r.Exact() == name && (req.ID == "" || req.ID == r.ID) {
			ids = append(ids, r.ID)
		}
	}
	if err == nil && len(ids) == 0 {
		err = cluster.ENOENT.Errorf("there is no such removal of %q, or it is freed: see `hawser rm list`", name)
	}
	return ids, err
}

func (s *treeScope) UndoRemoval(ctx context.Context, req RemovalRequest) (Removal, error) {
	ids, err := s.matchingIDs(ctx, req)
	if err != nil {
		return Removal{}, err
	}
	req.ID = ids[len(ids)-1]
	return s.server.UndoRemoval(ctx, req)
}

func (s *treeScope) FreeRemoval(ctx context.Context, req RemovalRequest) (Removal, error) {
	ids, err := s.matchingIDs(ctx, req)
	if err != nil {
		return Removal{}, err
	}
	if len(ids) > 1 {
		return Removal{}, cluster.EINVAL.Errorf("%q was removed %d times: select one from `hawser rm list` with --id", req.Exact(), len(ids))
	}
	req.ID = ids[0]
	return s.server.FreeRemoval(ctx, req)
}
