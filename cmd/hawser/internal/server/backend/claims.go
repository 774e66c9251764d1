package backend

import (
	"context"
	"net/netip"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

// claimService answers the questions of the CSI driver that the lists of all exports and
// all addresses would answer too slowly or with too much information.
type claimService struct {
	member *member.Node
}

// Export returns the export of a path, or nil.
func (svc *claimService) Export(ctx context.Context, name string) (*api.Export, error) {
	t, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return nil, err
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	name = path.Clean(name)
	if e, ok := withAttachments(t, r.AttachmentsOf(name)).Find(name); ok {
		return new(describeExport(e)), nil
	}
	return nil, nil
}

// VolumeAddresses returns the floating addresses of the pool that serves the volume of a path.
func (svc *claimService) VolumeAddresses(ctx context.Context, name string) ([]netip.Addr, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	vol, _ := splitVolume(r.ResolvePath(name))
	info, ok := r.VolumeByName(vol)
	if !ok {
		return nil, cluster.ENOENT.Errorf("there is no volume %q", vol)
	}
	location, _ := svc.member.Locate(info.ID) // the volume exists
	return append([]netip.Addr{}, location.Floating...), nil
}

// claimRoots returns the current paths of all CSI tokens.
func claimRoots(ctx context.Context, m *member.Node) ([]string, error) {
	r, err := m.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	return tokenPaths(r), nil
}

func csiTokens(r registry.View) []registry.APIToken {
	return slices.DeleteFunc(r.APITokens(), func(t registry.APIToken) bool { return api.Role(t.Role) != api.RoleCSI })
}

// tokenPaths returns the paths of all CSI tokens, in order.
func tokenPaths(r registry.View) []string {
	roots := []string{}
	for _, t := range csiTokens(r) {
		roots = append(roots, t.Paths...)
	}
	slices.Sort(roots)
	return slices.Compact(roots)
}

// keepClaimExports prepares the replacement of all exports. It returns the claims' exports,
// which stay because pods would lose their volumes, and the requested exports without them.
func keepClaimExports(ctx context.Context, m *member.Node, old []exports.Export, requested []api.Export) ([]exports.Export, []api.Export, error) {
	roots, err := claimRoots(ctx, m)
	kept := slices.DeleteFunc(slices.Clone(old), func(e exports.Export) bool { return !api.IsClaimExport(roots, e.Path) })
	others := slices.DeleteFunc(slices.Clone(requested), func(e api.Export) bool { return api.IsClaimExport(roots, path.Clean(e.Exact())) })
	return kept, others, err
}
