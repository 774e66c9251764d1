package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
)

// The admin API refuses to create a cluster, a volume or an address twice, and programs rely on that.
// Each function here takes such a refusal. It returns no error if the state is already the one asked for,
// an error that names the difference if it is not, and the refusal itself if it cannot read the state.

// checkRepeatedInit compares this node's cluster with req.
func checkRepeatedInit(ctx context.Context, c *api.Client, req api.InitRequest, refusal error) error {
	if errors.Is(refusal, cluster.EACCES) {
		return refusal
	}
	st, err := c.Status(ctx)
	hasMain := slices.ContainsFunc(st.Cluster.Volumes, func(v member.VolumeStatus) bool { return v.Name == member.VolumeMain })
	if err != nil || !hasMain {
		return refusal
	}
	class, err := c.Class(ctx, "/"+member.VolumeMain)
	if err != nil {
		return refusal
	}
	already := fmt.Sprintf("this node is already a member of cluster %q", st.Cluster.Name)
	switch tls := st.Cluster.PeerTLS; {
	case st.Cluster.Name != req.Name:
		return fmt.Errorf("%s, not of %q: check --name", already, req.Name)
	case req.Secure && tls != cluster.TLSRequired.String():
		return fmt.Errorf("%s, which is an open cluster: convert it with `hawser cluster secure`, or pass --insecure", already)
	case !req.Secure && tls != cluster.TLSOff.String():
		return fmt.Errorf("%s, which is secure and cannot become open: omit --insecure", already)
	}
	if err := checkSameClass(class, req.Class); err != nil {
		return fmt.Errorf("%s, and its volume %s %w", already, member.VolumeMain, err)
	}
	return nil
}

// checkRepeatedVolume compares the live volume of a name with a pool, if one is given, and a class. It returns that volume.
func checkRepeatedVolume(ctx context.Context, c *api.Client, name, pool string, want api.Class, refusal error) (api.Volume, error) {
	if errors.Is(refusal, cluster.EACCES) {
		return api.Volume{}, refusal
	}
	all, err := c.Volumes(api.AllowPartial(ctx, func(string) {})) // the other pools do not matter
	i := slices.IndexFunc(all, func(v api.Volume) bool { return v.Name == name && v.State == registry.VolumeLive.String() })
	if err != nil || i < 0 {
		return api.Volume{}, refusal
	}
	class, err := c.Class(ctx, "/"+name)
	if err != nil {
		return api.Volume{}, refusal
	}
	if current := registry.PoolTitle(all[i].Pool); pool != "" && pool != current {
		return api.Volume{}, fmt.Errorf("volume %q already exists in pool %s, not in %s: move it with `hawser volume move`", name, current, pool)
	}
	if err := checkSameClass(class, want); err != nil {
		return api.Volume{}, fmt.Errorf("volume %q already exists, and %w", name, err)
	}
	return all[i], nil
}

// checkSameClass compares the class of a volume's root with that of a new volume. The settings that decide the
// safety of a write count with their defaults. The others count only if want has them, because a set-up often sets them later.
func checkSameClass(have, want api.Class) error {
	want.Code = cmp.Or(want.Code, have.Code)
	want.Disk = cmp.Or(want.Disk, have.Disk)
	want.Unit = cmp.Or(want.Unit, have.Unit)
	want.ReadAhead = cmp.Or(want.ReadAhead, have.ReadAhead)
	want.OldVersions = cmp.Or(want.OldVersions, have.OldVersions)
	want.Remote = cmp.Or(want.Remote, have.Remote)
	want.RemoteAfter = cmp.Or(want.RemoteAfter, have.RemoteAfter)
	if from, to := apply.DiffClasses(have, want); to != "" {
		return fmt.Errorf("has %s, not %s: change it with `hawser class set`", from, to)
	}
	return nil
}

// checkRepeatedAddress compares the floating address that has the IP address of req with req.
func checkRepeatedAddress(ctx context.Context, c *api.Client, req api.AddressRequest, refusal error) error {
	prefix, err := member.ParseAddress(req.Address)
	if err != nil || !errors.Is(refusal, cluster.EEXIST) {
		return refusal
	}
	all, err := c.Addresses(ctx)
	old, found := apply.FindAddress(all, prefix.Addr())
	if err != nil || !found {
		return refusal
	}
	req.Address = prefix.String()
	return apply.CheckExistingAddress(old, req)
}
